use crate::guest::{self, Installed};
use crate::lima::{self, Inventory, Step};
use crate::{Resources, wsl};

const STOPPED: &str = r#"{"name":"default","status":"Running"}
{"name":"shoal","status":"Stopped","dir":"/l/shoal","cpus":4,"memory":4294967296,"param":{"shoalDisk":"shoal-data"}}"#;
const DISK: &str =
    r#"{"name":"shoal-data","size":10737418240,"format":"raw","dir":"/l/_disks/shoal-data","instance":""}"#;

fn plan(instances: &str, disks: &str, disk_gib: Option<u64>) -> Result<Vec<Step>, String> {
    let wanted = Resources {
        disk_bytes: disk_gib.map(|size| size << 30),
        ..Resources::default()
    };
    Inventory::parse(instances, disks)?.plan_start(wanted)
}

#[test]
fn a_start_does_only_what_is_missing() {
    use Step::*;
    assert_eq!(
        plan("", "", None).unwrap(),
        [CreateDisk(100 << 30), CreateInstance, Boot]
    );
    assert_eq!(plan("", DISK, None).unwrap(), [CreateInstance, Boot]);
    assert_eq!(plan(STOPPED, DISK, Some(10)).unwrap(), [Boot]);
    let locked = DISK.replace(r#""""#, r#""shoal""#);
    assert_eq!(
        plan(STOPPED, &locked, Some(20)).unwrap(),
        [UnlockDisk, GrowDisk(20 << 30), Boot]
    );
    assert_eq!(
        plan(&STOPPED.replace("Stopped", "Running"), &locked, Some(10)).unwrap(),
        []
    );
}

#[test]
fn a_start_that_endangers_data_is_refused() {
    for (result, reason) in [
        (plan(STOPPED, "", None), "is missing"),
        (plan(STOPPED, DISK, Some(5)), "cannot shrink"),
        (
            plan(&STOPPED.replace("shoalDisk", "other"), DISK, None),
            "left alone",
        ),
        (
            plan(&STOPPED.replace("Stopped", "Broken"), DISK, None),
            "stop --force",
        ),
        (
            plan(&STOPPED.replace("Stopped", "Running"), DISK, Some(20)),
            "cannot be resized",
        ),
        (
            plan("", &DISK.replace(r#""""#, r#""work""#), None),
            "in use by the instance work",
        ),
        (plan("NAME STATUS", "", None), "could not read"),
    ] {
        let error = result.unwrap_err();
        assert!(error.contains(reason), "{error}");
    }
}

#[test]
fn the_template_is_safe_for_lima() {
    assert!(!guest::SCRIPT.contains("{{"), "Lima would expand it");
    assert!(
        format!("lima-{}", lima::DISK).len() <= 16,
        "ext4 would truncate the label"
    );
    assert!(lima::template().contains(&format!("- name: {}\n", lima::DISK)));
}

#[test]
fn wsl_output_is_read_in_both_encodings() {
    for (text, listed) in [
        ("Ubuntu\r\nShoal\r\n", true),
        ("\u{feff}shoal\r\n", true),
        ("shoal-old\r\n", false),
        ("没有分发。\r\n", false),
        ("", false),
    ] {
        let wide: Vec<u8> = text.encode_utf16().flat_map(u16::to_le_bytes).collect();
        assert_eq!(wsl::decode(&wide), wsl::decode(text.as_bytes()));
        assert_eq!(wsl::is_listed(&wsl::decode(&wide)), listed, "{text}");
    }
    assert_eq!(wsl::pipe("Zoë O'B"), "//./pipe/shoal-Zo_c3_ab_20O_27B");
}

#[test]
fn mutated_output_does_not_panic() {
    let seeds = [
        STOPPED,
        DISK,
        "s\0h\0\r\0\n\0",
        "hello\nshoal-machine arm64 0.4.0\n",
    ];
    shoal_tests_mutate::mutations(&seeds, 2000, |bytes| {
        let text = wsl::decode(bytes);
        let _ = (
            plan(&text, DISK, None),
            plan(STOPPED, &text, Some(1)),
            Installed::parse(&text),
        );
    });
}
