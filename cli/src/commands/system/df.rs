//! `system df`.

use crate::commands::container::ls;
use crate::format::{
    Column, Listing, Template, ago, created_at, human_size, human_size_short, lists, short_id, times,
    total_size, types, unescape,
};
use crate::json::JsonExt;
use crate::leaf::{Leaf, Session};
use crate::parse::*;
use crate::stand_in::is_docker;
use anyhow::Result;
use clap::ArgMatches;
use serde_json::{Value as Json, json};
use shoal_api_types::Timestamp;

pub fn leaf() -> Leaf {
    Leaf {
        path: &["system", "df"],
        also: &[],
        about: "Show disk usage",
        args: |c| {
            Listing::unfiltered_args(c)
                .arg(switch("verbose", "List each image, container and volume").short('v'))
        },
        run: |s, m| Box::pin(df(s, m)),
    }
}

async fn df(s: &Session, m: &ArgMatches) -> Result<u8> {
    // In the shape that has everything in it; from 1.52 on that is another one, without the things themselves.
    let mut client = s.client.clone();
    client.negotiate().await?;
    client.at_most(51);
    let usage: Json = client.get("/system/df").await?;
    let list_of = |key: &str| usage[key].as_array().cloned().unwrap_or_default();
    let sum = |items: &[Json], size: &dyn Fn(&Json) -> f64| total_size(items.iter().map(size));
    if on(m, "verbose") {
        return verbose(
            &usage,
            text(m, "format").filter(|format| *format != "table"),
            m.get_flag("no-trunc"),
        );
    }
    let (images, containers, volumes) = (list_of("Images"), list_of("Containers"), list_of("Volumes"));
    let image_used = |i: &Json| i["Containers"].as_i64().unwrap_or(0) > 0;
    let image_size = |i: &Json| i["Size"].number();
    let running = |c: &Json| matches!(c["State"].text(), "running" | "paused" | "restarting");
    let written = |c: &Json| c["SizeRw"].number();
    let in_use = |v: &Json| v["UsageData"]["RefCount"].as_i64().unwrap_or(0) > 0;
    let volume_size = |v: &Json| v["UsageData"]["Size"].number().max(0.0);
    let row = |kind: &str, total: usize, active: usize, size: f64, free: f64| json!({"Type": kind, "TotalCount": total.to_string(), "Active": active.to_string(), "Size": human_size(size), "Reclaimable": if size > 0.0 { format!("{} ({}%)", human_size(free), (free * 100.0 / size) as i64) } else { human_size(free) }});
    let unused = |items: &[Json], used: &dyn Fn(&Json) -> bool, size: &dyn Fn(&Json) -> f64| {
        total_size(items.iter().filter(|i| !used(i)).map(size))
    };
    let caches = list_of("BuildCache");
    // What images have too is counted with them.
    let cache_size = |c: &Json| match c["Shared"] == true {
        true => 0.0,
        false => c["Size"].number(),
    };
    let layers = usage["LayersSize"].as_f64().unwrap_or(sum(&images, &image_size));
    // What is shared goes with the last image that has it.
    let own = |i: &Json| image_size(i) - i["SharedSize"].number().max(0.0);
    let needed = total_size(images.iter().filter(|i| image_used(i)).map(own));
    let rows = vec![
        row(
            "Images",
            images.len(),
            images.iter().filter(|i| image_used(i)).count(),
            layers,
            layers - needed,
        ),
        row(
            "Containers",
            containers.len(),
            containers.iter().filter(|c| running(c)).count(),
            sum(&containers, &written),
            unused(&containers, &running, &written),
        ),
        row(
            "Local Volumes",
            volumes.len(),
            volumes.iter().filter(|v| in_use(v)).count(),
            sum(&volumes, &volume_size),
            unused(&volumes, &in_use, &volume_size),
        ),
        json!({
            "Type": "Build Cache", "TotalCount": caches.len().to_string(),
            "Active": caches.iter().filter(|c| c["InUse"] == true).count().to_string(),
            "Size": human_size(sum(&caches, &cache_size)),
            "Reclaimable": human_size(unused(&caches, &|c| c["InUse"] == true, &cache_size)),
        }),
    ];
    let columns = &[
        Column("TYPE", "Type"),
        Column("TOTAL", "TotalCount"),
        Column("ACTIVE", "Active"),
        Column("SIZE", "Size"),
        Column("RECLAIMABLE", "Reclaimable"),
    ];
    lists::DISK_USAGE.show(m, columns, rows)?;
    if !is_docker() && text(m, "format").is_none() {
        // What goes by itself, where something does.
        let info: Json = s.client.get("/info").await?;
        let status = info["DriverStatus"].as_array().cloned().unwrap_or_default();
        let row = |key: &str| status.iter().find(|row| row[0] == key).map(|row| row[1].clone());
        let said = |value: &Json| value.text().to_owned();
        if let Some(when) = row("Unused Images Removed") {
            println!("\nUnused images are removed {}.", said(&when));
        }
        if let Some(count) = row("Releases Kept for Each Service") {
            println!(
                "\nOf each service the images of {} releases are kept.",
                said(&count)
            );
        }
    }
    Ok(0)
}

/// All things with their sizes: four tables, or one object for a template.
fn verbose(usage: &Json, format: Option<&str>, no_trunc: bool) -> Result<u8> {
    let list_of = |key: &str| usage[key].as_array().cloned().unwrap_or_default();
    let whole = no_trunc || format.is_some();
    let images: Vec<Json> = list_of("Images").iter().map(|i| image_row(i, whole)).collect();
    let containers = ls::rows(&list_of("Containers"), whole, false);
    let volumes: Vec<Json> = list_of("Volumes").iter().map(volume_row).collect();
    let mut caches = list_of("BuildCache");
    caches.sort_by_key(|cache| (seconds(&cache["LastUsedAt"]), cache["ID"].to_string()));
    let own = caches.iter().filter(|cache| cache["Shared"] != true);
    let own = total_size(own.map(|cache| cache["Size"].number()));
    let caches: Vec<Json> = caches.iter().map(|cache| cache_row(cache, whole)).collect();
    if let Some(format) = format {
        let all =
            json!({"Images": images, "Containers": containers, "Volumes": volumes, "BuildCache": caches});
        let render = |format: &str| Template::parse(format)?.render(types::DISK_USAGE, &all);
        match is_docker() {
            true => print!(
                "{}",
                render(&unescape(format.strip_prefix("table").unwrap_or(format)))?
            ),
            false => println!("{}", render(format)?),
        }
        return Ok(0);
    }
    let table = |title: &str, columns: &[Column], rows: Vec<Json>| {
        println!("{title}\n");
        let id = "ID";
        Listing { columns, id, rows }.print_as("table")
    };
    let columns = [
        Column("REPOSITORY", "Repository"),
        Column("TAG", "Tag"),
        Column("IMAGE ID", "ID"),
        Column("CREATED", "CreatedSince"),
        Column("SIZE", "Size"),
        Column("SHARED SIZE", "SharedSize"),
        Column("UNIQUE SIZE", "UniqueSize"),
        Column("CONTAINERS", "Containers"),
    ];
    table("Images space usage:", &columns, images)?;
    let columns = [
        Column("CONTAINER ID", "ID"),
        Column("IMAGE", "Image"),
        Column("COMMAND", "Command"),
        Column("LOCAL VOLUMES", "LocalVolumes"),
        Column("SIZE", "Size"),
        Column("CREATED", "RunningFor"),
        Column("STATUS", "Status"),
        Column("NAMES", "Names"),
    ];
    table("\nContainers space usage:", &columns, containers)?;
    let columns = [
        Column("VOLUME NAME", "Name"),
        Column("LINKS", "Links"),
        Column("SIZE", "Size"),
    ];
    table("\nLocal Volumes space usage:", &columns, volumes)?;
    let columns = [
        Column("CACHE ID", "ID"),
        Column("CACHE TYPE", "CacheType"),
        Column("SIZE", "Size"),
        Column("CREATED", "CreatedSince"),
        Column("LAST USED", "LastUsedSince"),
        Column("USAGE", "UsageCount"),
        Column("SHARED", "Shared"),
    ];
    table(
        &format!("\nBuild cache usage: {}", human_size(own)),
        &columns,
        caches,
    )?;
    Ok(0)
}

/// By its first name, as docker has it here.
fn image_row(image: &Json, whole: bool) -> Json {
    let name = image["RepoTags"][0].as_str().unwrap_or("<none>:<none>");
    let id = image["Id"].text();
    let created = image["Created"].as_i64().unwrap_or(0);
    let (size, shared) = (image["Size"].number(), image["SharedSize"].number().max(0.0));
    let (repository, tag) = name.rsplit_once(':').unwrap_or((name, "<none>"));
    json!({
        "Repository": repository, "Tag": tag, "Digest": "",
        "ID": if whole { id.to_owned() } else { short_id(id) },
        "CreatedSince": ago(created), "CreatedAt": created_at(created),
        "Size": human_size_short(size), "VirtualSize": human_size(size),
        "SharedSize": human_size(shared), "UniqueSize": human_size(size - shared),
        "Containers": image["Containers"].as_i64().unwrap_or(0).max(0).to_string(),
    })
}

fn cache_row(cache: &Json, whole: bool) -> Json {
    let id = cache["ID"].text();
    let used = if cache["InUse"] == true { "*" } else { "" };
    let parents: Vec<&str> = cache[" Parents"]
        .texts()
        .chain(cache["Parents"].texts())
        .collect();
    let time = |key: &str| match is_docker() {
        true => times::go_string(cache[key].text()).into(),
        false => cache[key].clone(),
    };
    let since = |key: &str| seconds(&cache[key]).map(ago).unwrap_or_default();
    json!({
        "ID": if whole { id.to_owned() } else { short_id(id) } + used,
        "Parent": parents.join(", "), "CacheType": cache["Type"], "Description": cache["Description"],
        "Size": human_size_short(cache["Size"].number()),
        "CreatedSince": since("CreatedAt"), "LastUsedSince": since("LastUsedAt"),
        "CreatedAt": time("CreatedAt"), "LastUsedAt": time("LastUsedAt"),
        "UsageCount": cache["UsageCount"].to_string(),
        "InUse": cache["InUse"].to_string(), "Shared": cache["Shared"].to_string(),
    })
}

/// Unix time.
fn seconds(time: &Json) -> Option<i64> {
    let time: Timestamp = time.as_str()?.parse().ok()?;
    i64::try_from(time.unix_nanos() / 1_000_000_000).ok()
}

fn volume_row(volume: &Json) -> Json {
    let used = &volume["UsageData"];
    json!({
        "Name": volume["Name"], "Driver": volume["Driver"], "Scope": volume["Scope"], "Mountpoint": volume["Mountpoint"],
        "Labels": volume["Labels"], "Availability": "N/A", "Group": "N/A", "Status": "N/A",
        "Links": used["RefCount"].as_i64().unwrap_or(0).max(0).to_string(),
        "Size": human_size(used["Size"].number().max(0.0)),
    })
}
