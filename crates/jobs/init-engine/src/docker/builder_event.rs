//! Recognizes the requests with which Buildx starts and removes a builder.

use super::http::Head;

/// How Buildx begins the names of its containers.
const PREFIX: &str = "buildx_buildkit_";
/// What Buildx adds to a container's name for the volume with BuildKit's state.
pub const VOLUME_SUFFIX: &str = "_state";

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum BuilderAction {
    Start,
    Stop,
    RemoveVolume,
}

/// What is about to happen to a builder.
#[derive(Debug, PartialEq, Eq)]
pub struct BuilderEvent<'a> {
    pub action: BuilderAction,
    /// The name of its container.
    pub name: &'a str,
}

impl<'a> BuilderEvent<'a> {
    pub fn from_request(head: &'a Head) -> Option<Self> {
        let (action, name) = match (head.method.as_str(), &head.path()[..]) {
            ("POST", &["containers", name, "start"]) => (BuilderAction::Start, name),
            ("POST", &["containers", name, "stop"]) | ("DELETE", &["containers", name]) => {
                (BuilderAction::Stop, name)
            }
            ("DELETE", &["volumes", volume]) => {
                (BuilderAction::RemoveVolume, volume.strip_suffix(VOLUME_SUFFIX)?)
            }
            _ => return None,
        };
        name.starts_with(PREFIX).then_some(Self { action, name })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_requests_about_builders_are_events() {
        for (request, action) in [
            ("POST /v1.47/containers/buildx_buildkit_a0/start", Some(BuilderAction::Start)),
            ("POST /containers/buildx_buildkit_a0/stop", Some(BuilderAction::Stop)),
            ("DELETE /containers/buildx_buildkit_a0?force=1&v=1", Some(BuilderAction::Stop)),
            ("DELETE /volumes/buildx_buildkit_a0_state", Some(BuilderAction::RemoveVolume)),
            ("GET /volumes/buildx_buildkit_a0_state", None),
            ("DELETE /volumes/db_state", None),
            ("POST /containers/db/stop", None),
        ] {
            let head = Head::read(format!("{request} HTTP/1.1\r\n\r\n").as_bytes()).unwrap();
            let expected = action.map(|action| BuilderEvent { action, name: "buildx_buildkit_a0" });
            assert_eq!(BuilderEvent::from_request(&head), expected, "{request}");
        }
    }
}
