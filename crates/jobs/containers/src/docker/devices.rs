//! Asks the engine for a container's devices, in the same way as `docker run --device` and `--gpus`.

use std::collections::{BTreeMap, BTreeSet};

use bollard::models::{DeviceMapping, DeviceRequest, HostConfig};

use crate::Device;

/// The Container Device Interface driver. All other drivers are only for GPUs.
const CDI: &str = "cdi";

pub(super) fn add(host: &mut HostConfig, devices: &BTreeSet<Device>) {
    // Send one request per driver. NVIDIA's driver passes the ids in an environment variable, which a second
    // request would overwrite.
    let mut by_driver = BTreeMap::<&str, Vec<String>>::new();
    for device in devices {
        match device {
            Device::Path(path) => host.devices.get_or_insert_default().push(DeviceMapping {
                path_on_host: Some(path.clone()),
                path_in_container: Some(path.clone()),
                cgroup_permissions: Some("rw".to_owned()),
            }),
            Device::Driver { driver, id } => by_driver.entry(driver).or_default().push(id.clone()),
        }
    }
    for (driver, ids) in by_driver {
        host.device_requests.get_or_insert_default().push(DeviceRequest {
            driver: Some(driver.to_owned()),
            device_ids: Some(ids),
            capabilities: (driver != CDI).then(|| vec![vec!["gpu".to_owned()]]),
            ..DeviceRequest::default()
        });
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn request_names_exactly_the_given_devices() {
        let request = |devices: &[Device]| {
            let mut host = HostConfig::default();
            add(&mut host, &devices.iter().cloned().collect());
            serde_json::to_value(host).unwrap()
        };
        assert_eq!(request(&[]), json!({}));
        let of = |driver: &str, id: &str| Device::Driver { driver: driver.to_owned(), id: id.to_owned() };
        let kvm = Device::Path("/dev/kvm".to_owned());
        let expected = json!({
            "Devices": [{ "PathOnHost": "/dev/kvm", "PathInContainer": "/dev/kvm", "CgroupPermissions": "rw" }],
            "DeviceRequests": [
                { "Driver": "cdi", "DeviceIDs": ["acme.example/fpga=0"] },
                { "Driver": "nvidia", "DeviceIDs": ["1", "3"], "Capabilities": [["gpu"]] },
            ],
        });
        assert_eq!(
            request(&[of("nvidia", "3"), kvm, of("cdi", "acme.example/fpga=0"), of("nvidia", "1")]),
            expected
        );
    }
}
