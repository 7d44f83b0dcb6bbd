//! Go's types of the values that templates see. `cli/codegen` generates those of the API's objects from `api/types`.

use Type::*;

#[derive(Debug, Clone, Copy, PartialEq)]
pub enum Type {
    /// Untyped JSON.
    Any,
    /// The result of `.Map.key` for a key that the map lacks.
    Missing,
    Bool,
    Int,
    Float,
    Text,
    /// `80/tcp`.
    Port,
    /// `host`, `container:web`.
    NamespaceMode,
    Time,
    Duration,
    FileMode,
    /// Base64 in JSON.
    Bytes,
    Pointer(&'static Type),
    List(&'static Type),
    Map(&'static Type, &'static Type),
    Struct(&'static str, &'static [Field]),
    /// A row of a list. Its `Labels` are a map, which templates see as one string.
    Row,
    /// The titles of a table's columns, by field.
    Header,
}

/// The name in Go, the key in JSON, and the type.
#[derive(Debug, PartialEq)]
pub struct Field(pub &'static str, pub &'static str, pub Type);

/// The key of a struct whose fields appear beside those of its owner.
pub const EMBEDDED: &str = "";

include!(concat!(env!("OUT_DIR"), "/api_types.rs"));

const fn field(name: &'static str, kind: Type) -> Field {
    Field(name, name, kind)
}

#[rustfmt::skip]
const CLIENT: Type = Struct("Client", &[
    field("Platform", Struct("Platform", &[field("Name", Text)])),
    field("Version", Text),
    Field("APIVersion", "ApiVersion", Text),
    field("DefaultAPIVersion", Text),
    field("GitCommit", Text),
    field("GoVersion", Text),
    field("Os", Text),
    field("Arch", Text),
    field("BuildTime", Text),
    field("Context", Text),
]);

#[rustfmt::skip]
const CLIENT_PLUGIN: Type = Struct("ClientPlugin", &[
    field("SchemaVersion", Text),
    field("Vendor", Text),
    field("Version", Text),
    field("ShortDescription", Text),
    field("URL", Text),
    field("Name", Text),
    field("Path", Text),
    field("Err", Pointer(&Text)),
]);

#[rustfmt::skip]
pub const VERSION: Type = Struct("Versions", &[
    field("Client", CLIENT),
    field("Server", Pointer(&SERVER_VERSION)),
]);

#[rustfmt::skip]
pub const INFO: Type = Struct("Info", &[
    Field("Info", EMBEDDED, SERVER_INFO),
    field("ServerErrors", List(&Text)),
    field("UserName", Text),
    field("ClientInfo", Struct("ClientInfo", &[
        field("Debug", Bool),
        Field("clientVersion", EMBEDDED, CLIENT),
        field("Plugins", List(&CLIENT_PLUGIN)),
        field("Warnings", List(&Text)),
    ])),
    field("ClientErrors", List(&Text)),
]);

#[rustfmt::skip]
pub const CONTEXT: Type = Struct("Context", &[
    Field("Metadata", EMBEDDED, Struct("StoredContext", &[
        field("Name", Text),
        field("Metadata", Struct("Metadata", &[field("Description", Text), field("AdditionalFields", Map(&Text, &Any))])),
        field("Endpoints", Map(&Text, &Struct("Endpoint", &[field("Host", Text), field("SkipTLSVerify", Bool)]))),
    ])),
    field("TLSMaterial", Map(&Text, &List(&Text))),
    field("Storage", Struct("Storage", &[field("MetadataPath", Text), field("TLSPath", Text)])),
]);

#[rustfmt::skip]
pub const DISK_USAGE: Type = Struct("DiskUsage", &[
    field("Images", List(&Row)),
    field("Containers", List(&Row)),
    field("Volumes", List(&Row)),
    field("BuildCache", List(&Row)),
]);

pub const ROW_PLATFORM: Type = Pointer(&Struct(
    "RowPlatform",
    &[Field("Platform", EMBEDDED, OCI_PLATFORM)],
));
