use super::copies::{patched, summary};
use crate::ingress::problems;
use serde_json::json;
use shoal_raft_objects::Time;

#[test]
fn the_ingress_has_one_problem_for_each_fault_of_a_node_or_service() {
    let proxy = |state, error| json!({"Nodes": [{"State": state, "Error": error}]});
    let certificates = |state| {
        let failure = json!({"Reason": "port-closed", "Message": "hunter2"});
        let certificate = json!({"State": state, "NotAfter": "1970-01-09T00:00:00Z", "Failure": failure});
        let routes = ["a", "b"].map(|host| json!({"Host": host, "Certificate": certificate}));
        json!({"Routes": routes})
    };
    let of = |patch| problems(&patched(proxy("serving", ""), patch), Time(0));
    for (patch, expected) in [
        (proxy("starting", ""), ""),
        (proxy("failed", "hunter2"), "error proxy-failed"),
        (proxy("serving", "hunter2"), "warning proxy-failed"),
        (proxy("unknown", ""), "error no-proxy"),
        (json!({"Paused": true}), "warning ingress-paused"),
        (json!({"Routes": [{"Error": "hunter2"}]}), "error route-refused"),
        (certificates("valid"), ""),
        (certificates("failed"), "error no-certificate"),
        (certificates("expiring"), "warning certificate-expiring"),
        (certificates("expired"), "error certificate-expired"),
    ] {
        assert_eq!(summary(of(patch)), expected);
    }
    assert_eq!(
        of(certificates("expiring"))[0].reason,
        "the certificate of a expires in 8 days: the CA cannot connect to port 80 (one of 2 host names)"
    );
}
