//! `shoal service …`.

mod converge;
mod exhausted;
mod explain;
mod image_origin;
mod lists;
mod logs;
pub mod ls;
pub mod moving;
mod options;
mod promote;
mod rebalance;
mod references;
mod run_options;
mod runs;
pub mod standby;
pub mod stopping;
mod summary;
pub mod tasks;
mod write;

use crate::commands::container::inspect;
use crate::format::Listing;
use crate::json::JsonExt;
use crate::leaf::Leaf;
use crate::parse::*;
use http::Method;
use serde_json::Value as Json;

pub fn leaves() -> Vec<Leaf> {
    let mut all = write::leaves();
    all.extend(runs::leaves());
    all.extend(stopping::leaves());
    all.extend([
        rebalance::leaf(),
        moving::leaf(),
        promote::leaf(),
        standby::leaf(),
        ls::leaf(),
        explain::leaf(),
        Leaf {
            path: &["service", "inspect"],
            also: &[],
            about: "Print the specification of services as JSON",
            args: |c| inspect::args(c).arg(switch("pretty", "Print a summary instead of JSON")),
            run: |s, m| Box::pin(summary::print(s, m)),
        },
        Leaf {
            path: &["service", "ps"],
            also: &[],
            about: "Show where the tasks of services run, and their state",
            args: |c| {
                names(Listing::args(c), "SERVICE").arg(switch("no-resolve", "Print IDs instead of names"))
            },
            run: |s, m| {
                Box::pin(async move {
                    let mut wanted = list(m, "filter");
                    for name in list(m, "names") {
                        let service: Json = s.client.get(&format!("/services/{name}")).await?;
                        wanted.push(format!("service={}", service["ID"].text()));
                    }
                    tasks::print(s, m, &wanted).await
                })
            },
        },
        Leaf {
            path: &["service", "rm"],
            also: &[&["service", "remove"]],
            about: "Delete services and stop their tasks",
            args: |c| names(c, "SERVICE"),
            run: |s, m| Box::pin(each_path(s, m, Method::DELETE, |id| format!("/services/{id}"))),
        },
        logs::leaf(),
    ]);
    all
}
