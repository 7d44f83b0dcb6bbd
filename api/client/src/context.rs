//! Which daemon a command means: `-H`, `--context`, DOCKER_HOST, DOCKER_CONTEXT, the configured context, the default.

use crate::config_file::folder;
use crate::context_store::{Context, Contexts};
use crate::error::{Error, Result};
use crate::target::{DEFAULT, Target, TlsFiles};

/// Resolves in Docker's order. `host` and `context` are the flags; `tls` what the TLS flags or DOCKER_TLS_VERIFY and
/// DOCKER_CERT_PATH came to; `env` reads the environment.
pub fn resolve(
    host: Option<&str>,
    context: Option<&str>,
    tls: Option<TlsFiles>,
    env: impl Fn(&str) -> Option<String>,
) -> Result<Target> {
    if host.is_some() && context.is_some() {
        return Err(Error::Target(
            "conflicting options: cannot specify both --host and --context".into(),
        ));
    }
    let target = match context_in_use(host, context, &env).as_str() {
        Context::DEFAULT => {
            let variable = env("DOCKER_HOST").filter(|value| !value.is_empty());
            #[cfg(target_os = "linux")]
            let variable = variable.or_else(|| crate::user_socket::find(&env));
            host.or(variable.as_deref())
                .unwrap_or(DEFAULT)
                .parse::<Target>()?
        }
        name => Contexts::new(folder(&env)?).target(name)?,
    };
    Ok(target.with_tls(tls))
}

/// Names the context that these flags and the environment select. It need not exist.
pub fn context_in_use(
    host: Option<&str>,
    context: Option<&str>,
    env: impl Fn(&str) -> Option<String>,
) -> String {
    let set = |name: &str| env(name).filter(|value| !value.is_empty());
    let name = match context {
        Some(name) => Some(name.to_owned()),
        None if host.is_some() || set("DOCKER_HOST").is_some() => None,
        None => set("DOCKER_CONTEXT").or_else(|| Contexts::new(folder(&env).ok()?).current().ok()),
    };
    name.unwrap_or_else(|| Context::DEFAULT.to_owned())
}
