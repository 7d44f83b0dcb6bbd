//! `version`, `info`, `events`, `system …`, `completion`.

mod audit;
mod df;
mod events;
mod info;
mod prune;
mod shell;
mod version;

use crate::leaf::{Leaf, Session};
use crate::parse::*;
use anyhow::Result;

pub fn leaves() -> Vec<Leaf> {
    vec![
        Leaf {
            path: &["version"],
            also: &[],
            about: "Print the versions of this client and of the daemon",
            args: |c| c.arg(one("format", "string", "Output format: 'json' or a Go template").short('f')),
            run: |s, m| Box::pin(version::print(s, m)),
        },
        info::leaf(),
        events::leaf(),
        audit::leaf(),
        df::leaf(),
        prune::leaf(),
        Leaf {
            path: &["system", "dial-stdio"],
            also: &[],
            about: "Connect standard input and output to the daemon, for ssh:// clients",
            args: |c| c,
            run: |s, _| Box::pin(dial_stdio(s)),
        },
        shell::completion(),
        shell::help(),
        shell::man(),
    ]
}

async fn dial_stdio(s: &Session) -> Result<u8> {
    let stream = s.client.dial().await?;
    let (mut read, mut write) = tokio::io::split(stream);
    let up = shoal_node_spawn::spawn(async move {
        let _ = tokio::io::copy(&mut tokio::io::stdin(), &mut write).await;
        let _ = tokio::io::AsyncWriteExt::shutdown(&mut write).await;
    });
    let mut out = tokio::io::stdout();
    let mut buffer = vec![0; 32 << 10];
    loop {
        let n = tokio::io::AsyncReadExt::read(&mut read, &mut buffer).await?;
        if n == 0 {
            up.abort();
            return Ok(0);
        }
        tokio::io::AsyncWriteExt::write_all(&mut out, &buffer[..n]).await?;
        tokio::io::AsyncWriteExt::flush(&mut out).await?;
    }
}
