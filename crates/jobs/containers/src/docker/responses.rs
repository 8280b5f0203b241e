//! Parses engine responses that do not fit bollard's types.

use bollard::errors::Error as Bollard;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

/// If a response failed to parse, fixes the known deviations and parses it again.
pub(super) fn parse_leniently<T: DeserializeOwned>(answer: Result<T, Bollard>) -> Result<T, Bollard> {
    let Err(Bollard::JsonDataError { contents, .. }) = &answer else { return answer };
    let again = serde_json::from_str(contents).and_then(|mut json| {
        normalize_response(&mut json);
        serde_json::from_value(json)
    });
    again.or(answer)
}

fn normalize_response(json: &mut Value) {
    match json {
        // Docker's containerd store returns null as the history of an image whose layers came with another
        // image.
        Value::Null => *json = json!([]),
        Value::Array(all) => all.iter_mut().for_each(normalize_response),
        Value::Object(fields) => {
            // `RootFS` is empty for an image whose layers came with another image, and is never needed.
            fields.remove("RootFS");
            // Map Podman's extra states to Docker's.
            for (place, podman_state, docker_state) in [
                ("/State", "stopped", "exited"),
                ("/State/Status", "stopped", "exited"),
                ("/State/Health/Status", "reset", "starting"),
                ("/State/Health/Status", "stopped", "none"),
            ] {
                if let Some(state) = json.pointer_mut(place).filter(|state| *state == podman_state) {
                    *state = json!(docker_state);
                }
            }
        }
        _ => {}
    }
}

#[cfg(test)]
mod tests {
    use bollard::models::{ContainerSummary, ContainerSummaryStateEnum, ImageInspect};

    use super::*;

    fn parsed<T: DeserializeOwned>(contents: &str) -> Result<T, Bollard> {
        let strict = serde_json::from_str::<T>(contents);
        assert!(strict.is_err_and(|error| error.is_data()), "the library reads it now");
        parse_leniently(Err(Bollard::JsonDataError {
            message: String::new(),
            contents: contents.to_owned(),
            column: 0,
        }))
    }

    #[test]
    fn known_differences_are_mended_and_others_stay_errors() -> Result<(), Bollard> {
        let image: ImageInspect = parsed(r#"{"Id": "sha256:1", "RootFS": {}, "Config": {"Cmd": null}}"#)?;
        assert_eq!(image.id.as_deref(), Some("sha256:1"));
        let all: Vec<ContainerSummary> = parsed(r#"[{"State": "stopped"}]"#)?;
        assert_eq!(all[0].state, Some(ContainerSummaryStateEnum::EXITED));
        let unknown = parsed::<Vec<ContainerSummary>>(r#"[{"State": "asleep"}]"#);
        assert!(matches!(unknown, Err(Bollard::JsonDataError { .. })), "{unknown:?}");
        Ok(())
    }
}
