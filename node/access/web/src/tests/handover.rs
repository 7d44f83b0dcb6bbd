use super::fixture::{Fixture, json_of};
use serde_json::{Value, json};
use shoal_api_backend::Dashboard;
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};

/// Brings `list` to the daemon, and returns its own list. `None` if it closes the connection instead.
async fn sync(f: &Fixture, list: &Value) -> Option<Value> {
    let (mut near, far) = tokio::io::duplex(64 << 10);
    tokio::spawn(f.web.sync_sessions(&f.caller).unwrap()(Box::new(far)));
    near.write_all(format!("{list}\n").as_bytes()).await.unwrap();
    let line = BufReader::new(near).lines().next_line().await.unwrap()?;
    Some(serde_json::from_str(&line).unwrap())
}

#[tokio::test]
async fn a_session_continues_on_another_daemon_until_its_logout() {
    let (first, second) = (Fixture::new(), Fixture::new());
    let token = first.token().await;
    let list = sync(&first, &json!([])).await.unwrap();
    assert!(!list.to_string().contains(&token));
    let resumed = sync(&second, &list).await.unwrap();
    assert!(resumed[0]["Ends"].as_u64() <= list[0]["Ends"].as_u64());
    assert_eq!(second.take_audit(), ["ok resume (ann)"]);
    assert_eq!(second.call("POST /logout", &token).await.status(), 204);

    let ended = sync(&second, &list).await.unwrap();
    for daemon in [&second, &first, &Fixture::new()] {
        sync(daemon, &ended).await.unwrap();
        assert_eq!(daemon.call("GET /api/info", &token).await.status(), 401);
    }
}

#[tokio::test]
async fn a_list_concerns_only_its_callers_sessions() {
    let ann = Fixture::new();
    let (bob, token) = (ann.of_user("bob"), ann.token().await);
    let mut list = sync(&ann, &json!([])).await.unwrap();
    assert_eq!(sync(&bob, &list).await, Some(json!([])));

    let elsewhere = Fixture::new().of_user("bob");
    sync(&elsewhere, &list).await.unwrap();
    let seen = json_of(&elsewhere.call("GET /api/info", &token).await);
    assert_eq!(seen["Identity"]["User"], "bob");

    list[0]["Ends"] = 0.into();
    sync(&bob, &list).await.unwrap();
    assert_eq!(ann.call("GET /api/info", &token).await.status(), 200);
}

#[tokio::test]
async fn a_resumed_session_keeps_its_limits() {
    let first = Fixture::new();
    first.token().await;
    let list = sync(&first, &json!([])).await.unwrap();
    for field in ["Ends", "IdleEnds"] {
        let mut changed = list.clone();
        changed[0][field] = 1000.into();
        assert_eq!(sync(&Fixture::new(), &changed).await, Some(json!([])));
        changed[0][field] = u64::MAX.into();
        let resumed = sync(&Fixture::new(), &changed).await.unwrap();
        assert!(resumed[0][field].as_u64().unwrap() <= list[0][field].as_u64().unwrap() + 120);
    }
    assert_eq!(sync(&first, &json!("no list")).await, None);
}
