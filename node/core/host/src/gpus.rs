//! How a request for GPUs (`--gpus`) is met: by a vendor's CDI devices, else by its toolkit.

use shoal_api_types::container::DeviceRequest;
use std::collections::BTreeSet;

/// Far above what one host has.
const COUNT_MAX: i64 = 1024;
/// The parts of NVIDIA's driver that a request can name as capabilities.
const NVIDIA_CAPABILITIES: [&str; 6] = ["compute", "compat32", "graphics", "utility", "video", "display"];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Vendor {
    Nvidia,
    Amd,
}

#[derive(Debug, PartialEq, Eq)]
pub enum Grant {
    /// Names of CDI devices.
    Devices(Vec<String>),
    /// The vendor's toolkit adds the devices, as these environment variables of the container tell it.
    Toolkit(Vendor, Vec<String>),
}

impl Vendor {
    fn name(self) -> &'static str {
        match self {
            Vendor::Nvidia => "nvidia",
            Vendor::Amd => "amd",
        }
    }

    /// The program whose presence shows that the toolkit is installed.
    pub fn toolkit_program(self) -> &'static str {
        match self {
            Vendor::Nvidia => "nvidia-container-runtime-hook",
            Vendor::Amd => "amd-container-runtime",
        }
    }

    /// The first of the request's alternative capability sets that this vendor meets.
    fn capabilities(self, request: &DeviceRequest) -> Option<&[String]> {
        let other = if self == Vendor::Nvidia {
            Vendor::Amd
        } else {
            Vendor::Nvidia
        };
        let offers = |c: &String| {
            c == "gpu"
                || c == self.name()
                || self == Vendor::Nvidia && NVIDIA_CAPABILITIES.contains(&c.as_str())
        };
        let mut sets = request.capabilities.iter().map(Vec::as_slice);
        let set = sets.find(|set| set.iter().any(offers) && !set.iter().any(|c| c == other.name()));
        match request.driver.as_str() {
            "" => set,
            driver => (driver == self.name()).then(|| set.unwrap_or_default()),
        }
    }
}

/// Selects the devices for a request, given the names of the host's CDI devices.
pub fn select(
    request: &DeviceRequest,
    described: &BTreeSet<String>,
    has_toolkit: impl Fn(Vendor) -> bool,
) -> Result<Grant, String> {
    if request.driver == "cdi" {
        return Ok(Grant::Devices(request.device_ids.to_vec()));
    }
    if request.count > COUNT_MAX {
        return Err(format!(
            "invalid device count {}: at most {COUNT_MAX} can be requested",
            request.count
        ));
    }
    let ids = match (request.device_ids.as_slice(), request.count) {
        ([], ..=0) => vec!["all".to_owned()],
        ([], count) => (0..count).map(|n| n.to_string()).collect(),
        (ids, _) => ids.to_vec(),
    };
    let mut hint = "";
    for vendor in [Vendor::Nvidia, Vendor::Amd] {
        let Some(capabilities) = vendor.capabilities(request) else {
            continue;
        };
        let prefix = format!("{}.com/gpu=", vendor.name());
        if described.iter().any(|name| name.starts_with(&prefix)) {
            return Ok(Grant::Devices(
                ids.iter().map(|id| format!("{prefix}{id}")).collect(),
            ));
        }
        if has_toolkit(vendor) {
            return Ok(Grant::Toolkit(
                vendor,
                toolkit_env(vendor, request, &ids, capabilities),
            ));
        }
        hint = ": no GPU is described on this host; install the vendor's container toolkit and run \
                `nvidia-ctk cdi generate --output=/etc/cdi/nvidia.yaml` or `amd-ctk cdi generate`";
    }
    let sets = request
        .capabilities
        .iter()
        .map(|set| format!("[{}]", set.join(" ")));
    Err(format!(
        "could not select device driver {:?} with capabilities: [{}]{hint}",
        request.driver,
        sets.collect::<Vec<_>>().join(" ")
    ))
}

fn toolkit_env(
    vendor: Vendor,
    request: &DeviceRequest,
    ids: &[String],
    capabilities: &[String],
) -> Vec<String> {
    let visible = match request.device_ids.is_empty() && request.count == 0 {
        true => "void".to_owned(),
        false => ids.join(","),
    };
    let mut env = vec![format!(
        "{}_VISIBLE_DEVICES={visible}",
        vendor.name().to_uppercase()
    )];
    let parts = capabilities.iter().map(String::as_str);
    let parts: Vec<&str> = parts.filter(|c| NVIDIA_CAPABILITIES.contains(c)).collect();
    if vendor == Vendor::Nvidia && !parts.is_empty() {
        env.push(format!("NVIDIA_DRIVER_CAPABILITIES={}", parts.join(",")));
    }
    env
}

#[cfg(test)]
mod tests {
    use super::*;

    fn select_on(
        described: &[&str],
        toolkit: Option<Vendor>,
        count: i64,
        set: &[&str],
    ) -> Result<Grant, String> {
        let request = DeviceRequest {
            count,
            capabilities: vec![strings(set)].into(),
            ..DeviceRequest::default()
        };
        let described = strings(described).into_iter().collect();
        select(&request, &described, |vendor| Some(vendor) == toolkit)
    }

    fn strings(items: &[&str]) -> Vec<String> {
        items.iter().map(|item| item.to_string()).collect()
    }

    #[test]
    fn cdi_devices_of_either_vendor_come_first() {
        let both = ["nvidia.com/gpu=all", "amd.com/gpu=0"];
        let devices = |names: &[&str]| Ok(Grant::Devices(strings(names)));
        assert_eq!(
            select_on(&both, Some(Vendor::Nvidia), -1, &["compute"]),
            devices(&both[..1])
        );
        assert_eq!(select_on(&both, None, 1, &["gpu", "amd"]), devices(&both[1..]));
        assert_eq!(select_on(&both[1..], None, 1, &["gpu"]), devices(&both[1..]));
    }

    #[test]
    fn without_cdi_the_toolkit_gets_the_request() {
        let env = strings(&["NVIDIA_VISIBLE_DEVICES=0,1", "NVIDIA_DRIVER_CAPABILITIES=video"]);
        let granted = select_on(&[], Some(Vendor::Nvidia), 2, &["gpu", "video"]);
        assert_eq!(granted, Ok(Grant::Toolkit(Vendor::Nvidia, env)));
    }

    #[test]
    fn refusals_say_what_to_install() {
        let error = select_on(&[], None, -1, &["gpu"]).unwrap_err();
        assert!(
            error.contains("[[gpu]]") && error.contains("nvidia-ctk cdi generate"),
            "{error}"
        );
        assert!(
            select_on(&[], None, -1, &["tpu"])
                .unwrap_err()
                .ends_with("[[tpu]]")
        );
        assert!(select_on(&["amd.com/gpu=0"], None, i64::MAX, &["gpu"]).is_err());
    }
}
