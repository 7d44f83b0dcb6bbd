//! The lists that Docker also has, and how `--format`, `-q` and `config.json` choose their layout.

use super::list::{Column, Listing};
use super::text::natural_key;
use crate::json::JsonExt;
use crate::parse::text;
use crate::stand_in::is_docker;
use anyhow::Result;
use clap::ArgMatches;
use serde_json::Value as Json;

pub struct List {
    /// The field that `-q` prints.
    id: &'static str,
    /// The field that orders the rows.
    order: Option<&'static str>,
    /// The key of `config.json` with the default format.
    setting: &'static str,
    /// The lines of `--format raw`, each as `title=Field`, or `title?Field` for no space before an empty value.
    raw: &'static str,
    /// Titles that follow neither from the default table nor from the field's name.
    titles: &'static [Column],
    /// Fields that Docker lacks. Under its name they appear only where a template names them.
    additions: &'static [&'static str],
    /// Whether `-q` overrides `--format` in Docker. Under the name `shoal` it always does.
    is_quiet_first: bool,
}

pub const PLAIN: List = List {
    id: "ID",
    order: None,
    setting: "",
    raw: "",
    titles: &[],
    additions: &[],
    is_quiet_first: false,
};
const BY_NAME: List = List {
    order: Some("Name"),
    ..PLAIN
};

pub const CONTAINERS: List = List {
    setting: "psFormat",
    raw: "container_id=ID image=Image command=Command created_at=CreatedAt state?State status?Status names=Names \
          labels?Labels ports?Ports",
    is_quiet_first: true,
    ..PLAIN
};
pub const IMAGES: List = List {
    setting: "imagesFormat",
    raw: "repository=Repository tag=Tag image_id=ID created_at=CreatedAt virtual_size=Size",
    titles: &[Column("SIZE", "VirtualSize")],
    ..PLAIN
};
pub const NETWORKS: List = List {
    setting: "networksFormat",
    raw: "network_id=ID name=Name driver=Driver scope=Scope",
    ..BY_NAME
};
pub const VOLUMES: List = List {
    id: "Name",
    setting: "volumesFormat",
    raw: "name=Name driver=Driver",
    ..BY_NAME
};
pub const PLUGINS: List = List {
    setting: "pluginsFormat",
    raw: "plugin_id=ID name=Name description=Description enabled=Enabled",
    titles: &[Column("IMAGE", "PluginReference")],
    ..BY_NAME
};
pub const SERVICES: List = List {
    setting: "servicesFormat",
    raw: "id=ID name=Name mode=Mode replicas=Replicas image=Image ports=Ports",
    ..BY_NAME
};
pub const TASKS: List = List {
    setting: "tasksFormat",
    raw: "id=ID name=Name image=Image node=Node desired_state=DesiredState current_state=CurrentState error=Error \
          ports=Ports",
    additions: &["ResolvedImage", "StopReason"],
    ..PLAIN
};
pub const NODES: List = List {
    order: Some("Hostname"),
    setting: "nodesFormat",
    raw: "node_id=ID hostname=Hostname status=Status availability=Availability manager_status=ManagerStatus",
    titles: &[Column("TLS STATUS", "TLSStatus"), Column("", "Self")],
    additions: &["Conditions"],
    ..PLAIN
};
pub const SECRETS: List = List {
    setting: "secretFormat",
    ..BY_NAME
};
pub const CONFIGS: List = List {
    setting: "configFormat",
    additions: &["Driver"],
    ..BY_NAME
};
pub const STACKS: List = List {
    id: "Name",
    additions: &["Replicas", "Updates"],
    ..BY_NAME
};
pub const CONTEXTS: List = List {
    id: "Name",
    is_quiet_first: true,
    ..BY_NAME
};
pub const STATS: List = List {
    setting: "statsFormat",
    ..PLAIN
};
pub const DISK_USAGE: List = List {
    id: "Type",
    raw: "type=Type total=TotalCount active=Active size=Size reclaimable=Reclaimable",
    ..PLAIN
};

impl List {
    /// Returns the format in effect: `table`, `table TEMPLATE`, `json` or a template.
    pub fn format(&self, m: &ArgMatches) -> String {
        let is_quiet = matches!(m.try_get_one::<bool>("quiet"), Ok(Some(true)));
        // Commands report a damaged file themselves, where they depend on it.
        let config = crate::settings::read().unwrap_or_default();
        let default = config[self.setting].as_str().filter(|_| !is_quiet);
        let mut chosen = text(m, "format").into_iter().chain(default);
        match chosen.find(|format| !format.is_empty()).unwrap_or("table") {
            "raw" if !self.raw.is_empty() => self.raw_template(is_quiet),
            format if is_quiet && (format == "table" || self.is_quiet_first || !is_docker()) => {
                format!("{{{{.{}}}}}", self.id)
            }
            format => format.to_owned(),
        }
    }

    fn raw_template(&self, is_quiet: bool) -> String {
        let line = |line: &str| {
            line.replace('=', ": {{.").replace('?', ":{{with .")
                + if line.contains('?') {
                    "}} {{.}}{{end}}"
                } else {
                    "}}"
                }
        };
        let lines = self.raw.split(' ');
        match is_quiet {
            true => lines.filter(|line| line.ends_with(self.id)).map(line).collect(),
            false => lines.map(|text| line(text) + "\n").collect(),
        }
    }

    /// Prints the rows, and returns the command's exit code.
    pub fn show(&self, m: &ArgMatches, columns: &[Column], rows: Vec<Json>) -> Result<u8> {
        self.show_as(&self.format(m), columns, rows)
    }

    pub fn show_as(&self, format: &str, columns: &[Column], mut rows: Vec<Json>) -> Result<u8> {
        if let Some(field) = self.order {
            rows.sort_by_cached_key(|row| natural_key(row[field].text()));
        }
        let is_shown =
            |field: &str| !is_docker() || !self.additions.contains(&field) || format.contains(field);
        for row in rows.iter_mut().filter_map(Json::as_object_mut) {
            row.retain(|field, _| is_shown(field));
        }
        let columns: Vec<Column> = columns
            .iter()
            .copied()
            .filter(|column| is_shown(column.1))
            .collect();
        let listing = Listing {
            columns: &columns,
            id: self.id,
            rows,
        };
        print!("{}", listing.render(format, self.titles)?);
        Ok(0)
    }
}
