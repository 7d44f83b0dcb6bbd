use super::types::{self, Type};
use super::value::Value;
use super::{Dialect, Template, render};
use crate::json::JsonExt;
use serde_json::{Value as Json, json};

const FAILS: &str = "(fails)";

/// Each case has a template, its output under the name `docker`, and that under `shoal` if it differs.
fn check(kind: Type, data: &Json, cases: &[(&str, &str, Option<&str>)]) {
    for (source, docker, shoal) in cases {
        for (dialect, expected) in [
            (Dialect::Docker, *docker),
            (Dialect::Shoal, shoal.unwrap_or(docker)),
        ] {
            let result = Template::parse_in(dialect, source).and_then(|template| template.render(kind, data));
            assert_eq!(
                result.as_deref().unwrap_or(FAILS),
                expected,
                "{dialect:?}: {source}: {result:?}"
            );
        }
    }
}

#[test]
fn templates_as_docker_users_write_them() {
    let data = json!({"Name": "/web", "Labels": {"a.b": "c"}, "State": {"Pid": 7}, "List": ["x", "y"], "None": null, "Order": {"z": 1, "a": 2}});
    for (template, shown) in [
        ("{{.Name}} {{.State.Pid}}", "/web 7"),
        ("{{index .Labels \"a.b\"}}", "c"),
        ("{{json .List}}", "[\"x\",\"y\"]"),
        ("{{range .List}}{{.}};{{end}}", "x;y;"),
        ("{{join .List \",\"}} {{upper .Name}}", "x,y /WEB"),
        ("{{if .None}}a{{else}}b{{end}}", "b"),
        ("{{println .Name}}", "/web\n"),
        ("{{with .State}}{{.Pid}}{{end}} {{title \"ab\"}}", "7 Ab"),
        ("{{.Name | upper | printf \"%q\"}}", "\"/WEB\""),
        ("{{index (split .Name \"e\") 1}} {{pad \"x\" 1 2}}|", "b  x  |"),
        ("{{truncate .Name 3}} {{len .List}}", "/we 2"),
        ("{{range $k, $v := .Labels}}{{$k}}={{$v}}{{end}}", "a.b=c"),
        ("{{json .Order}}", "{\"z\":1,\"a\":2}"),
    ] {
        assert_eq!(render(template, &data).unwrap(), shown, "{template}");
    }
    assert!(render("{{", &data).is_err() && render("{{.Nope}}", &data).is_err());
}

#[test]
#[rustfmt::skip]
fn containers_have_zero_values_and_go_names() {
    let container = json!({
        "Id": "abc", "State": {"ExitCode": 0}, "Config": {"Labels": null}, "Newer": 1,
        "Mounts": [{"Type": "bind"}, {"Name": "data"}],
        "HostConfig": {
            "NanoCpus": 5, "Init": false, "RestartPolicy": {"Name": "no", "MaximumRetryCount": 0},
            "Ulimits": [{"Name": "core", "Soft": 1, "Hard": 2}],
        },
        "NetworkSettings": {"Networks": {"bridge": {"IPAddress": "172.17.0.2"}}},
    });
    check(types::CONTAINER, &container, &[
        ("{{range .Mounts}}{{.Name}},{{end}}", ",data,", None),
        (r#"{{index .Config.Labels "none"}}|{{eq (index .Config.Labels "none") ""}}"#, "|true", None),
        ("{{.ID}} {{.HostConfig.NanoCPUs}} {{len .HostConfig.Tmpfs}}", "abc 5 0", None),
        ("{{.Id}} {{.HostConfig.NanoCpus}} {{.Newer}}", "abc 5 1", None),
        ("{{.NetworkSettings.IPAddress}}", "172.17.0.2", None),
        ("{{range $key, $_ := .NetworkSettings}}{{$key}}{{end}}", "Networks", None),
        ("{{.ID}} {{.Id}}", FAILS, Some("abc abc")),
        ("{{.State.Health.Status}}", FAILS, Some("<no value>")),
        ("{{if .HostConfig.Init}}set{{end}}", "set", Some("")),
        ("{{.HostConfig.RestartPolicy}}", "{no 0}", Some("map[MaximumRetryCount:0 Name:no]")),
        ("{{.HostConfig.Ulimits}}", "[core=1:2]", Some("[map[Hard:2 Name:core Soft:1]]")),
        ("{{if .Id}}open", FAILS, Some("open")),
        (r#"{{define "a"}}{{template "a" .}}{{end}}{{template "a" .}}"#, FAILS, None),
    ]);
}

#[test]
#[rustfmt::skip]
fn shoal_keeps_printing_times_and_bytes_as_json() {
    let service = json!({"CreatedAt": "2026-03-04T05:06:07.5Z", "Spec": {"UpdateConfig": {"Delay": 2_000_000_000}}});
    check(types::SERVICE, &service, &[
        ("{{if .UpdateStatus}}{{.UpdateStatus.State}}{{else}}never{{end}}", "never", None),
        ("{{.UpdateStatus.State}}", FAILS, None),
        ("{{.CreatedAt}}", "2026-03-04 05:06:07.5 +0000 UTC", Some("2026-03-04T05:06:07.5Z")),
        (r#"{{.CreatedAt.Format "Jan _2 3:04PM"}} {{truncate .CreatedAt.String 4}}"#, "Mar  4 5:06AM 2026", None),
        ("{{.Spec.UpdateConfig.Delay}} {{.Spec.UpdateConfig.Delay.Seconds}}", "2s 2", Some("2000000000 2")),
    ]);
    check(types::CONFIG, &json!({"Spec": {"Data": "aGk="}}), &[
        (r#"{{.Spec.Data}} {{printf "%s" .Spec.Data}}"#, "[104 105] hi", Some("aGk= aGk=")),
    ]);
}

#[test]
#[rustfmt::skip]
fn rows_have_their_labels_as_text_and_by_key() {
    check(Type::Row, &json!({"Name": "<b>&", "Labels": {"a": "1,b=2", "team": "web"}}), &[
        (r#"{{.Label "team"}}|{{.Label "b"}}|{{.Labels}}"#, "web||a=1,b=2,team=web", None),
        (r#"{{index . "Name"}}"#, "<b>&", None),
        ("json", r#"{"Labels":"a=1,b=2,team=web","Name":"\u003cb\u003e\u0026"}"#, None),
    ]);
}

fn assert_typed(value: &Value, path: &str) {
    let json = &value.json;
    let fits = match value.kind {
        Type::Bool => json.is_boolean(),
        Type::Int | Type::Float | Type::Duration | Type::FileMode => json.is_number(),
        Type::Text | Type::Time | Type::NamespaceMode => json.is_string(),
        Type::List(_) => json.is_array() || json.is_null(),
        Type::Map(..) | Type::Struct(..) => json.is_object() || json.is_null(),
        _ => true,
    };
    assert!(fits, "{path} is {json}");
    for (key, _) in json.fields() {
        let path = format!("{path}.{key}");
        assert_typed(&value.field(key, Dialect::Shoal).expect(&path), &path);
    }
    for item in value.items().unwrap_or_default() {
        assert_typed(&item, path);
    }
}

#[test]
fn generated_types_have_every_field_of_real_responses() {
    for (file, kind) in [
        ("container_inspect", types::CONTAINER),
        ("image_inspect_v1.51", types::IMAGE),
        ("network_inspect", types::NETWORK),
        ("volume", types::VOLUME),
        ("service_updated_inspect", types::SERVICE),
        ("task_list", Type::List(&types::TASK)),
        ("node_list", Type::List(&types::NODE)),
        ("secret_list", Type::List(&types::SECRET)),
        ("info_swarm", types::INFO),
        ("version", types::SERVER_VERSION),
    ] {
        let path = format!(
            "{}/../api/types/tests/golden/{file}.json",
            env!("CARGO_MANIFEST_DIR")
        );
        let json: Json = serde_json::from_slice(&std::fs::read(path).unwrap()).unwrap();
        assert_typed(&Value::new(kind, json), file);
    }
}
