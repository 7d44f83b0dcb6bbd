//! The cases for `--format`: generated for each list, and from the templates in `templates.txt`.

use super::case::{Case, sections};

/// A command, its key in `config.json`, a filter that matches nothing, and its fields.
/// The filters exclude objects with several networks or labels, which Docker prints in random order.
#[rustfmt::skip]
const LISTS: &[(&str, &str, &str, &str)] = &[
    ("ps -a -f ancestor=shoaltest", "psFormat", "name=absent",
     "Names ID Image Command CreatedAt RunningFor Ports State Status Size Labels Mounts LocalVolumes Networks Platform"),
    ("images", "imagesFormat", "label=absent",
     "Repository ID Tag Digest CreatedSince CreatedAt Size VirtualSize SharedSize UniqueSize Containers"),
    ("history shoaltest", "", "", "Comment ID CreatedSince CreatedAt CreatedBy Size"),
    ("network ls -f label=team", "networksFormat", "name=absent", "Name ID Driver Scope IPv4 IPv6 Internal Labels CreatedAt"),
    ("volume ls", "volumesFormat", "name=absent", "Name Driver Scope Mountpoint Labels Links Size Group Availability Status"),
    ("plugin ls", "pluginsFormat", "", "Name ID Description Enabled PluginReference"),
    ("service ls", "servicesFormat", "name=absent", "Name ID Mode Replicas Image Ports"),
    ("service ps api", "tasksFormat", "name=absent", TASK_FIELDS),
    ("node ps", "tasksFormat", "name=absent", TASK_FIELDS),
    ("stack ps shop", "tasksFormat", "", TASK_FIELDS),
    ("stack services shop", "servicesFormat", "", "Name ID Mode Replicas Image Ports"),
    ("stack ls", "", "", "Name Services"),
    ("node ls", "nodesFormat", "name=absent", "Hostname ID Self Status Availability ManagerStatus TLSStatus EngineVersion"),
    ("secret ls", "secretFormat", "name=absent", "Name ID Driver CreatedAt UpdatedAt Labels"),
    ("config ls", "configFormat", "name=absent", "Name ID CreatedAt UpdatedAt Labels"),
    ("context ls", "", "", "Name Description DockerEndpoint Error"),
    ("system df", "", "", "Type TotalCount Active Size Reclaimable"),
];
const TASK_FIELDS: &str = "Name ID Image Node DesiredState CurrentState Error Ports";

/// The responses differ between API versions, and the clients would negotiate different ones.
fn case(line: &str) -> Case {
    Case::read(format!("DOCKER_API_VERSION=1.50 TZ=Asia/Tokyo docker {line}"))
}

fn list_cases(&(command, setting, nothing, fields): &(&str, &str, &str, &str)) -> Vec<Case> {
    let first = fields.split(' ').next().unwrap();
    let all: Vec<String> = fields
        .split(' ')
        .map(|field| format!("{{{{.{field}}}}}"))
        .collect();
    let table = format!("--format 'table {}'", all.join(r"\t"));
    let mut options = vec![
        String::new(),
        "--format json".into(),
        "--format raw".into(),
        "--format '{{.Absent}}'".into(),
        format!("--format '{}'", all.join("|")),
        format!(
            r"--format 'table {{{{lower .{first}}}}}\t{{{{truncate .{first} 2}}}}\t{{{{json .{first}}}}}'"
        ),
    ];
    if !matches!(command, "stack ls" | "system df") {
        options.extend(["-q".into(), format!("-q --format '{}'", all[0])]);
    }
    if fields.contains("Labels") {
        options.push(r#"--format 'table {{.Label "team"}}\t{{.Label "org.example.no-such_key"}}|'"#.into());
    }
    if !nothing.is_empty() {
        options.push(format!("-f {nothing} {table}"));
    }
    options.push(table);
    let mut cases: Vec<Case> = options
        .iter()
        .map(|options| case(&format!("{command} {options}")))
        .collect();
    if !setting.is_empty() {
        let config = format!(r#"{{"{setting}": "table {}"}}"#, all[0]);
        cases.extend([
            case(command).config(&config),
            case(&format!("{command} -q")).config(&config),
        ]);
    }
    cases
}

pub fn cases() -> Vec<Case> {
    let mut cases: Vec<Case> = LISTS.iter().flat_map(list_cases).collect();
    for (command, line) in sections("templates.txt") {
        cases.push(match command.as_str() {
            "lines" => case(&line),
            "lines with measurements" => case(&line).digits(),
            "scripts" => Case {
                writes: true,
                ..Case::read(line)
            },
            _ if line.starts_with('.') => {
                let actions: Vec<String> = line
                    .split(' ')
                    .map(|path| format!("{path}={{{{{path}}}}}"))
                    .collect();
                case(&format!("{command} --format '{}'", actions.join("{{println}}")))
            }
            _ => case(&format!("{command} --format '{line}'")),
        });
    }
    cases.push(case("stats --no-stream done").config(r#"{"statsFormat": "{{.Name}}"}"#));
    for format in ["pretty", "{{.ID}}"] {
        cases.push(case("service inspect api").config(format!(r#"{{"serviceInspectFormat": "{format}"}}"#)));
    }
    cases
}
