//! The fields whose name or type in Docker's Go structs does not follow from `api/types`.

pub fn field_name(key: &str) -> String {
    let name = match key {
        "Id" | "id" => "ID",
        "HostIp" => "HostIP",
        "NanoCpus" => "NanoCPUs",
        "ApiVersion" => "APIVersion",
        "HttpProxy" => "HTTPProxy",
        "HttpsProxy" => "HTTPSProxy",
        "AuxiliaryAddresses" => "AuxAddress",
        "runtimeArgs" => "Args",
        "urls" => "URLs",
        "os" => "OS",
        "os.version" => "OSVersion",
        "os.features" => "OSFeatures",
        "CpusetCpus" | "CpusetMems" => key,
        _ => {
            return super::source::pascal_case(key)
                .replace("Cpu", "CPU")
                .replace("Dns", "DNS");
        }
    };
    name.to_owned()
}

/// Returns the fields that `api/types` lacks, as expressions.
pub fn leading_fields(owner: &str) -> &'static str {
    match owner {
        "Volume" => r#"field("ClusterVolume", Pointer(&Any)),"#,
        _ => "",
    }
}

/// Returns Go's type in Rust's notation, with `Option` for a pointer.
pub fn field_type(owner: &str, key: &str) -> Option<&'static str> {
    Some(match (owner, key) {
        ("ContainerInspect" | "ImageInspect", "Created")
        | ("State", "StartedAt" | "FinishedAt")
        | ("Volume", "CreatedAt") => "String",
        ("HealthConfig", "Interval" | "Timeout" | "StartPeriod" | "StartInterval")
        | ("UpdateConfig", "Delay" | "Monitor")
        | (_, "HeartbeatPeriod" | "NodeCertExpiry") => "Duration",
        ("RestartPolicy", "Delay" | "Window") | (_, "StopGracePeriod") => "Option<Duration>",
        ("SecretFile" | "TmpfsOptions", "Mode") => "FileMode",
        ("SecretSpec" | "ConfigSpec", "Data")
        | ("Descriptor", "data")
        | ("SeccompOpts", "Profile")
        | (_, "CertIssuerSubject" | "CertIssuerPublicKey") => "Bytes",
        (_, "NetworkMode" | "IpcMode" | "PidMode" | "UTSMode" | "UsernsMode" | "CgroupnsMode") => {
            "NamespaceMode"
        }
        ("NetworkSettings", "Ports") | (_, "PortBindings") => "ByPort<Vec<PortBinding>>",
        ("Config", "ExposedPorts") => "ByPort<Empty>",
        ("Config", "OnBuild") => "Vec<String>",
        ("ContainerInspect", "State") => "Option<State>",
        ("ContainerInspect", "Config") | (_, "ContainerConfig") => "Option<crate::container::Config>",
        ("NetworkSettings", "Networks") => "Dict<Option<EndpointSettings>>",
        (_, "IndexConfigs") => "Dict<Option<IndexInfo>>",
        (_, "GraphDriver") => "DriverData",
        _ => return None,
    })
}
