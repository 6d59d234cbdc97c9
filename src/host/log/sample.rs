//! A log with an election, a slow disk and a client that lists all pods.

use serde_json::json;

use crate::host::report_log;
use crate::model::member::MemberLog;

pub(crate) fn sample_log(read_at: jiff::Timestamp) -> MemberLog {
    let line = |age: i64, level: &str, mut fields: serde_json::Value| {
        fields["level"] = json!(level);
        fields["ts"] = json!(read_at.as_second() - age);
        fields.to_string() + "\n"
    };
    let pods = r#"key:"/registry/pods/" range_end:"/registry/pods0" "#;
    let apply = json!({"msg": "apply request took too long", "took": "1.2s", "prefix": "read-only range ",
        "request": pods, "response": "range_response_count:9000 size:40894464"});
    let stats = json!({"msg": "request stats", "time spent": "1.2s", "remote": "10.0.4.17:41234",
        "response type": "/etcdserverpb.KV/Range", "request content": pods});
    let log = [
        line(90, "info", json!({"msg": "storing new hash"})),
        line(50, "info", json!({"msg": "8e9e05c52164694d became leader at term 7"})),
        line(40, "warn", json!({"msg": "slow fdatasync", "took": "2.1s"})),
        line(9, "warn", stats),
        line(8, "warn", apply).repeat(12),
    ];
    MemberLog { report: report_log("journald", &log.concat()).unwrap(), read_at, ..MemberLog::default() }
}
