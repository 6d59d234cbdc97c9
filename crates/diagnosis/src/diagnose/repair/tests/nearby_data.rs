//! The data directory is empty, and the newest data is beside it.

use super::world::{DataState, Link, NEWEST, World};
use super::{STOPPED, objections, world};
use crate::diagnose::repair::{advise, alternatives, choose_repair};
use crate::model::Revision;
use crate::model::host::repair::NearbyData;

const PATH: &str = "/srv/etcd/m1.etcd";

#[test]
fn it_comes_before_a_restore_and_before_the_start_of_the_others() {
    let missing = (DataState::Missing, false, Link::Open);
    for hosts in [&[missing][..], &[missing, STOPPED, STOPPED]] {
        let mut evidence = World { snapshot: Some(5), ..world(hosts) }.observe(0);
        evidence.nearby_data.push(NearbyData {
            path: PATH.into(),
            name: Some("m1".into()),
            revision: Some(Revision(NEWEST)),
            written_at: None,
            is_in_use: false,
        });
        let choice = choose_repair(&evidence);
        let others = alternatives(&evidence, &choice).into_iter().map(|other| other.next);
        for next in others.chain([advise(&evidence, &choice)]) {
            assert!(next.steps()[0].text.contains(PATH), "{next}");
            assert!(next.copies().iter().any(|row| row.place == PATH), "{next:?}");
        }
        let found = objections(&evidence, 0, false, 5);
        assert!(found.iter().any(|objection| objection.reason.contains(PATH)), "{found:?}");
    }
}
