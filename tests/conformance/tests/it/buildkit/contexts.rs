//! Where files come from, with which logins, and on which kind of connection.

use super::{Client, holds};
use shoal_tests_conformance::Engine;
use shoal_tests_harness::run_ok;
use std::process::Command;

/// Files and git repositories for those who know the word `sesame`.
const PRIVATE: &str = r#"import base64,os,subprocess
class H(http.server.BaseHTTPRequestHandler):
 def do_GET(s) -> None:
  kind,_,login=s.headers.get('Authorization','').partition(' ')
  if not (base64.b64decode(login).decode() if kind=='Basic' else login).endswith('sesame'): return s.send_error(401)
  path,_,query=s.path.partition('?')
  env=dict(os.environ,GIT_PROJECT_ROOT=sys.argv[1],GIT_HTTP_EXPORT_ALL='1',PATH_INFO=path,QUERY_STRING=query,
   REQUEST_METHOD=s.command,CONTENT_TYPE=s.headers.get('Content-Type',''))
  body=s.rfile.read(int(s.headers.get('Content-Length',0)))
  s.wfile.write(b'HTTP/1.0 200 OK\r\n'+subprocess.run(['git','http-backend'],input=body,env=env,capture_output=True).stdout)
 do_POST=do_GET
"#;

#[test]
fn private_sources_take_logins_that_are_left_nowhere() {
    let mut engine = Engine::ours();
    let data = engine.host().expect("a host").data_root();
    let files = [
        ("r.git/Dockerfile", "FROM scratch\nCOPY . /\n"),
        ("r.git/word", "cloned"),
        ("r.git/docker-bake.hcl", "target default { context = \"sub\" }"),
        ("r.git/sub/Dockerfile", "FROM scratch\nCOPY Dockerfile /copied\n"),
        ("token", "sesame\n"),
    ];
    let Some(client) = Client::new(&engine, &files) else {
        return;
    };
    let commit = "git init -q && git add . && git -c user.name=a -c user.email=a@b commit -qm a";
    run_ok(
        Command::new("sh")
            .args(["-c", commit])
            .current_dir(client.path("r.git")),
    );
    let server = engine.server(PRIVATE, &client.path("").display().to_string());
    let repository = format!("127.0.0.1:{}/r.git", server.port);
    client.refuses(&format!("build http://{repository}"), "git fetch");
    client.typed(&format!(
        "build --secret id=GIT_AUTH_TOKEN,src=token -o out --metadata-file told http://{repository}"
    ));
    assert_eq!(client.read("out/word"), "cloned");
    assert!(client.read("told").contains("sha1"), "{}", client.read("told"));
    client.typed(&format!(
        "build --build-arg BUILDKIT_CONTEXT_KEEP_GIT_DIR=1 -o kept http://user:sesame@{repository}"
    ));
    assert!(client.read("kept/.git/config").contains(&repository));
    let bake = [
        "buildx",
        "bake",
        "--set",
        "*.output=baked",
        &format!("http://{repository}"),
    ];
    run_ok(client.command(&bake).env("BUILDX_BAKE_GIT_AUTH_TOKEN", "sesame"));
    assert!(client.read("baked/copied").contains("COPY Dockerfile"));

    client.write(
        "Dockerfile",
        &format!("FROM scratch\nADD http://{repository}/HEAD /\n"),
    );
    client.refuses("build .", "Dockerfile:2");
    client.typed("build --secret id=HTTP_AUTH_TOKEN_127.0.0.1,src=token .");
    assert!(!holds(&data, b"sesame"), "the login is on the disk");
}

#[test]
fn a_dockerfile_may_be_behind_a_url() {
    let engine = Engine::start();
    let Some(client) = Client::new(&engine, &[("a", "local")]) else {
        return;
    };
    let server = engine.web("FROM scratch\nCOPY a /\n");
    client.typed(&format!(
        "build -f http://127.0.0.1:{}/file -o out .",
        server.port
    ));
    assert_eq!(client.read("out/a"), "local");
}

#[test]
fn a_named_context_obeys_its_own_ignore_file() {
    let engine = Engine::start();
    let files = [
        ("Dockerfile", "FROM scratch\nCOPY --from=other . /\n"),
        ("other/.dockerignore", "b\n"),
        ("other/a", ""),
        ("other/b", ""),
    ];
    let Some(client) = Client::new(&engine, &files) else {
        return;
    };
    client.typed("build --build-context other=other -o out .");
    assert!(client.path("out/a").exists() && !client.path("out/b").exists());
}

#[test]
fn a_client_may_begin_with_http2() {
    let engine = Engine::ours();
    let Some(client) = Client::new(
        &engine,
        &[("Dockerfile", "FROM scratch\nCOPY a /\n"), ("a", "direct")],
    ) else {
        return;
    };
    client.typed(&format!(
        "buildx create --name direct --driver remote {}",
        engine.url()
    ));
    client.typed("build --builder direct -o out .");
    assert_eq!(client.read("out/a"), "direct");
}

#[test]
fn an_insecure_step_needs_the_daemons_consent() {
    let engine = Engine::start();
    let Some(client) = Client::new(
        &engine,
        &[("Dockerfile", "FROM IMAGE\nRUN --security=insecure true\n")],
    ) else {
        return;
    };
    client.refuses(
        "build --allow security.insecure .",
        "not allowed by build daemon configuration",
    );
}
