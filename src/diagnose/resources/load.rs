use crate::diagnose::readings::Reading;
use crate::model::{ClusterEvidence, MemberView};
#[derive(Clone, Debug, serde::Serialize)]
pub struct MemberLoad {
    x: u8,
}
pub fn member_load(_: &ClusterEvidence, _: &[Reading], _: &MemberView) -> MemberLoad {
    MemberLoad { x: 0 }
}
impl MemberLoad {
    pub fn describe(&self) -> String {
        "unknown".into()
    }
    pub fn describe_top(&self) -> Option<String> {
        None
    }
}
