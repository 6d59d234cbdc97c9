//! Each failure of the operator, on two hosts that follow a script.

use std::cell::RefCell;
use std::time::Duration;

use serde_json::{Value, json};

use super::{Failure, Operator, Output, Reply, Site, Step};

/// The members lead to the same cluster after `repair`, and to one each after `split`.
struct Script {
    /// The steps of each host, while the cluster is down.
    steps: [Value; 2],
    has_stale_finding: bool,
    /// The findings whose steps the report prints. The second one has the repair.
    findings_with_steps: Vec<usize>,
    /// The keys of each cluster that runs.
    clusters: RefCell<Vec<Vec<String>>>,
}

impl Site for Script {
    const SECOND: Duration = Duration::ZERO;

    fn host_count(&self) -> usize {
        2
    }

    fn run(&self, host: usize, command: &str) -> Option<Output> {
        let mut clusters = self.clusters.borrow_mut();
        let (code, text) = match command {
            "etcdtop diagnose" => {
                let severity = if clusters.is_empty() || self.has_stale_finding { "warning" } else { "note" };
                let finding = json!({"name": "down", "line": "it is down", "members": [], "severity": severity,
                                     "stage": "lasting", "steps": self.steps[host]});
                let hidden =
                    json!({"name": "other", "line": "", "members": [], "steps": [{"command": "repair"}]});
                (
                    1,
                    json!({"findings": [finding, hidden], "findings_with_steps": self.findings_with_steps})
                        .to_string(),
                )
            }
            "missing; true" => (0, "bash: missing: command not found".into()),
            "false" => (1, String::new()),
            "refuse" => (3, "refused  not so\n      1.  On m2, repair it:\n            repair".into()),
            "restore 1" | "restore 2" => (0, format!("Kept: revision {}.", &command[8..])),
            _ => (0, String::new()),
        };
        match command {
            "repair" => *clusters = vec![vec!["key".into()]],
            "split" => *clusters = vec![vec!["key".into()]; 2],
            "wipe" | "restore 1" | "restore 2" => *clusters = vec![Vec::new()],
            _ => {}
        }
        Some(Output { code, text })
    }

    fn holds(&self, _: usize, condition: &str) -> bool {
        condition == "if true"
    }

    fn do_by_hand(&self, _: usize, _: &Step) -> bool {
        false
    }

    fn write(&self, host: usize, key: &str) -> Option<Reply> {
        let mut clusters = self.clusters.borrow_mut();
        let keys = if host == 0 { clusters.first_mut() } else { clusters.last_mut() }?;
        keys.push(key.into());
        Some(Reply { revision: 9, keys: keys.clone() })
    }

    fn has_other_damage(&self) -> bool {
        false
    }
}

/// The only key has the revision 2.
fn operator(m1: Value, m2: Value) -> Operator<Script> {
    let script = Script {
        steps: [m1, m2],
        has_stale_finding: false,
        findings_with_steps: vec![0],
        clusters: RefCell::default(),
    };
    Operator::new(script, vec![("key".into(), 2)])
}

fn repair_by(commands: &[&str]) -> Result<(), Failure> {
    operator(commands.iter().map(|command| json!({"command": command})).collect(), json!([])).repair(0)
}

#[test]
fn command_must_exist_and_must_not_fail_without_a_next_step() {
    assert_eq!(repair_by(&["missing; true", "repair"]), Err(Failure::Command("missing; true".into())));
    assert_eq!(repair_by(&["false"]), Err(Failure::Command("false".into())));
    assert_eq!(repair_by(&["false", "repair"]), Ok(()));
    assert_eq!(repair_by(&["refuse"]), Ok(()));
    let change = json!([{"command": "false", "is_change": true}, {"command": "repair"}]);
    assert_eq!(operator(change, json!([])).repair(0), Err(Failure::Command("false".into())));
}

#[test]
fn hosts_that_only_send_to_each_other_are_a_circle() {
    let look = |host| json!({"host": host, "command": "etcdtop diagnose"});
    assert_eq!(operator(json!([look("m2")]), json!([look("m1")])).repair(0), Err(Failure::Circle));
    assert_eq!(repair_by(&["true"]), Err(Failure::Circle));
    for (condition, result) in [("if true", Ok(())), ("if false", Err(Failure::Circle))] {
        let way_out =
            json!([look("m1"), {"is_gate": true, "conditions": [condition]}, {"command": "repair"}]);
        assert_eq!(operator(json!([look("m2")]), way_out).repair(0), result);
    }
}

#[test]
fn steps_that_need_explain_are_a_dead_end() {
    for (printed, result) in [(vec![0], Err(Failure::DeadEnd)), (vec![0, 1], Ok(()))] {
        let mut operator = operator(json!([]), json!([]));
        operator.site.findings_with_steps = printed;
        assert_eq!(operator.repair(0), result);
    }
}

#[test]
fn write_may_be_lost_only_after_the_revision_of_a_plan() {
    assert_eq!(repair_by(&["wipe"]), Err(Failure::LostWrite("key".into())));
    assert_eq!(repair_by(&["restore 2"]), Err(Failure::LostWrite("key".into())));
    assert_eq!(repair_by(&["restore 1"]), Ok(()));
}

#[test]
fn two_clusters_fail_also_if_a_later_step_joins_them() {
    assert_eq!(repair_by(&["split", "repair"]), Err(Failure::TwoClusters));
}

#[test]
fn fault_must_not_stay_in_the_present_tense() {
    let mut operator = operator(json!([{"command": "repair"}]), json!([]));
    assert_eq!((operator.repair(0), operator.look_back()), (Ok(()), Ok(())));
    operator.site.has_stale_finding = true;
    assert_eq!(operator.look_back(), Err(Failure::StaleFault("it is down".into())));
}
