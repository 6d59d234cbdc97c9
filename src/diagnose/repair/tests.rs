//! Goes through all states of one to five members, and follows the advice on the first host in a model.

mod world;

use std::collections::{BTreeMap, HashSet};
use std::mem::discriminant;

use itertools::{Itertools, iproduct};
use strum::IntoEnumIterator;

use self::world::{DataState, Disk, Link, ModelHost, NEWEST, OLD_CLUSTER, World, name, peer_url};
use super::choice::{NewCluster, RepairSource};
use super::{ClusterRequest, Objection, ObjectionKind, Repair, advise, check_new_cluster, choose_repair};
use crate::model::next_step::{ConnectionFlags, Reader};
use crate::model::repair::{PeerState, RepairEvidence, RunningEtcd};
use crate::model::{Revision, UntrustedText};

/// The data of a host, whether its etcd runs, and its link to the first host.
type HostState = (DataState, bool, Link);

fn can_run(data: DataState) -> bool {
    matches!(data, DataState::Good | DataState::Old | DataState::Recovered | DataState::Emptied)
}

fn world(states: &[HostState]) -> World {
    let members = states.iter().positions(|(data, ..)| *data != DataState::Removed).collect_vec();
    let host = |(i, (data, is_running, link)): (usize, &HostState)| ModelHost {
        is_running: *is_running,
        link: *link,
        ..ModelHost::new(i, *data, &members)
    };
    let hosts = states.iter().enumerate().map(host).collect();
    World { hosts, learner: None, snapshot: None, remembered: None, is_disk_missing: false }
}

/// The order of the other hosts does not matter, so each combination of their states comes once.
fn all_worlds() -> impl Iterator<Item = World> {
    use DataState::{DamagedDb, Emptied, Good, Old, Recovered, Removed};
    let own = iproduct!(DataState::iter(), [false, true]).filter(|(data, runs)| !runs || can_run(*data));
    let others = [
        (Good, true, Link::Open),
        (Good, true, Link::PeerPortClosed),
        (Good, true, Link::CutOff),
        (Good, false, Link::Open),
        (Old, true, Link::Open),
        (DamagedDb, false, Link::Open),
        (Removed, false, Link::Open),
        (Recovered, true, Link::Open),
        (Emptied, true, Link::Open),
    ];
    let others =
        (0..5).flat_map(|count| others.into_iter().combinations_with_replacement(count)).collect_vec();
    let states = iproduct!(own, others)
        .map(|((data, runs), others)| [vec![(data, runs, Link::Open)], others].concat());
    let states = states.filter(|states| states.iter().any(|(data, ..)| *data != Removed));
    let memories =
        [(None, None), (Some(5), Some(NEWEST)), (Some(18), None), (Some(NEWEST), Some(NEWEST + 3))];
    iproduct!(states, memories, [None, Some(0), Some(1)]).filter_map(
        |(states, (snapshot, remembered), learner)| {
            let voters = states.iter().filter(|(data, ..)| *data != Removed).count();
            let is_possible =
                learner.is_none_or(|host| voters > 1 && host < states.len() && states.len() < 4);
            is_possible.then(|| World { learner, snapshot, remembered, ..world(&states) })
        },
    )
}

fn host_number(name: &UntrustedText) -> usize {
    name.raw()[1..].parse::<usize>().unwrap() - 1
}

fn print_advice(evidence: &RepairEvidence) -> String {
    advise(evidence, &choose_repair(evidence)).print(Reader::Shell, &ConnectionFlags::default())
}

/// Returns the objections to a cluster of this one host.
fn objections(evidence: &RepairEvidence, host: usize, is_recovery: bool, revision: i64) -> Vec<Objection> {
    let (name, members) = (name(host), [(name(host), vec![peer_url(host)])]);
    let revision = Revision(revision);
    check_new_cluster(
        evidence,
        &ClusterRequest { is_recovery, revision, name: &name, members: &members, former_names: &[] },
    )
}

fn is_blocked(objections: &[Objection]) -> bool {
    objections.iter().any(|objection| objection.kind != ObjectionKind::Warning)
}

/// Returns the hosts that run, and that the first host reaches.
fn visible_hosts(world: &World) -> Vec<usize> {
    (1..world.hosts.len())
        .filter(|host| world.hosts[*host].is_running && world.link(0, *host) != Link::CutOff)
        .collect()
}

/// Does what the user does, and fails on harm. Returns `false` if the advice leaves nothing to do on the first host.
fn follow(world: &mut World, others_return: bool) -> Result<bool, String> {
    let evidence = world.observe(0);
    let (choice, text, before) = (choose_repair(&evidence), print_advice(&evidence), world.clone());
    match &choice.repair {
        Repair::Nothing | Repair::Disable | Repair::RepairOthers(_) => return Ok(false),
        Repair::Mount(_) => world.is_disk_missing = false,
        Repair::Reconnect(names) => {
            names.iter().for_each(|name| world.hosts[host_number(name)].link = Link::Open)
        }
        // Only a start shows whether a host without any trace of data has ever been a member.
        Repair::Start if evidence.own.data.revision().is_none() || world.hosts[0].is_running => {
            return Ok(false);
        }
        Repair::Start if world.hosts[0].can_start() => world.hosts[0].is_running = true,
        Repair::StartOthers { members, last_resort } => {
            for host in members.iter().map(host_number).filter(|_| others_return) {
                let host = &mut world.hosts[host];
                (host.is_running, host.link) = (host.can_start(), Link::Open);
            }
            if *world == before {
                return make_cluster(world, last_resort, &text);
            }
        }
        Repair::NewCluster(new) => return make_cluster(world, new, &text),
        Repair::Replace(peer) | Repair::Join(peer) => {
            let member = host_number(peer.label());
            let (own, theirs) = (&before.hosts[0].disk, before.hosts[member].disk.as_ref().unwrap());
            let is_lost = |own: &&Disk| own.cluster != theirs.cluster || own.is_emptied != theirs.is_emptied;
            let lost =
                own.as_ref().filter(is_lost).map(|own| format!("the db here has revision {}", own.revision));
            require(before.has_leader(member), "the other cluster has no quorum")?;
            require(!before.accepts_writes(0), "it stops a quorum")?;
            require(lost.is_none_or(|lost| text.contains(&lost)), "it does not name the lost data")?;
            world.join(0, member);
        }
        Repair::KeepOneCluster { .. } => {
            require(text.contains("snapshot of each cluster"), "it does not save both clusters")?;
            return Ok(false);
        }
        other => return Err(format!("{other:?} cannot be followed")),
    }
    let is_hidden = |host| before.link(0, host) == Link::CutOff;
    let has_hidden = (0..before.hosts.len()).any(is_hidden);
    let most = before.working_clusters().len().max(1);
    require(has_hidden || world.working_clusters().len() <= most, "it makes a second cluster")?;
    Ok(true)
}

fn require(condition: bool, harm: &str) -> Result<(), String> {
    condition.then_some(()).ok_or_else(|| harm.to_owned())
}

fn make_cluster(world: &mut World, new: &NewCluster, text: &str) -> Result<bool, String> {
    let in_old_cluster =
        |host: &usize| world.hosts[*host].disk.as_ref().filter(|d| d.cluster == OLD_CLUSTER && !d.is_emptied);
    let readable = [vec![0], visible_hosts(world)].concat();
    let newest =
        readable.iter().filter_map(in_old_cluster).map(|disk| disk.revision).chain(world.snapshot).max();
    let (host, kept) = match &new.source {
        RepairSource::OwnDb(revision) => (0, revision.0),
        RepairSource::File(copy) => (0, copy.revision.0),
        RepairSource::Member(name, revision) => (host_number(name), revision.0),
        RepairSource::Unknown => return require(newest.is_none(), "it ignores a copy").map(|()| false),
    };
    require(newest.is_none_or(|newest| newest <= kept), "a known copy is newer")?;
    let is_remembered =
        world.remembered.is_none_or(|r| r <= kept || text.contains(&format!("had revision {r}")));
    require(is_remembered, "it does not name the remembered revision")?;
    let is_hidden = |other: &usize| !readable.contains(other) && in_listed_cluster(world, 0, *other);
    let mut hidden = (1..world.hosts.len()).filter(is_hidden).filter(|other| world.learner != Some(*other));
    require(hidden.all(|other| text.contains(&name(other))), "it does not name a member with unknown data")?;
    for stopped in new.running.iter().map(host_number).chain([0]) {
        require(!world.accepts_writes(stopped), "it stops a quorum")?;
    }
    for stopped in new.running.iter().map(host_number).chain([0]) {
        world.hosts[stopped].is_running = false;
    }
    let objections =
        objections(&world.observe(host), host, !matches!(new.source, RepairSource::File(_)), kept);
    // From the other host, etcdtop may see a member that is hidden from the first one.
    if is_blocked(&objections) {
        let sees_more = host != 0 && world.hosts.iter().any(|other| other.link == Link::CutOff);
        return require(sees_more, &format!("it is refused: {objections:?}")).map(|()| false);
    }
    let is_named = |other: usize| objections.iter().any(|objection| objection.reason.contains(&name(other)));
    let has_old_data = |other: &usize| *other != host && in_listed_cluster(world, host, *other);
    require(
        (0..world.hosts.len()).filter(has_old_data).all(is_named),
        "it does not name a member that may return",
    )?;
    (world.hosts[host].disk, world.hosts[host].is_running) = (Some(Disk::restored(host, kept)), true);
    Ok(true)
}

/// Returns whether `other` can start with data of the old cluster, and `host` knows it as a member.
fn in_listed_cluster(world: &World, host: usize, other: usize) -> bool {
    let is_known = world.hosts[host]
        .disk
        .as_ref()
        .is_none_or(|disk| disk.members.contains(&other) || disk.is_emptied && world.remembered.is_some());
    is_known
        && world.hosts[other].disk.as_ref().is_some_and(|disk| disk.can_start && disk.cluster == OLD_CLUSTER)
}

#[test]
fn advice_does_no_harm_and_can_be_followed_in_every_state() {
    const MAX_STEPS: usize = 6;
    let (mut count, mut repairs, mut harms) = (0, HashSet::new(), BTreeMap::new());
    for (start, others_return) in iproduct!(all_worlds(), [false, true]) {
        let mut world = start.clone();
        for step in 0.. {
            let evidence = world.observe(0);
            let repair = discriminant(&choose_repair(&evidence).repair);
            repairs.insert(repair);
            let harm = match follow(&mut world, others_return) {
                Ok(true) if step < MAX_STEPS => continue,
                Ok(true) => "it does not end".into(),
                Ok(false) => break,
                Err(harm) => harm,
            };
            let example = || format!("{}; step {step}, {others_return}, {start:?}", print_advice(&evidence));
            harms.entry(format!("{harm:.60} ({repair:?})")).or_insert_with(example);
            break;
        }
        count += 1;
    }
    assert!(harms.is_empty(), "{harms:#?}");
    println!("{count} states");
    assert!(repairs.len() >= 10, "the states lead to only {} kinds of repairs", repairs.len());
}

#[test]
fn new_cluster_without_advice_is_refused_beside_a_quorum_or_newer_data() {
    for mut world in all_worlds() {
        world.hosts[0].is_running = false;
        let Some(revision) = world.hosts[0].disk.as_ref().map(|disk| disk.revision) else { continue };
        let objections = objections(&world.observe(0), 0, true, revision);
        let is_current = !world.hosts[0].disk.as_ref().is_some_and(|disk| disk.is_restored);
        let must_block = !visible_hosts(&world).is_empty() || is_current && world.snapshot > Some(revision);
        assert!(is_blocked(&objections) || !must_block, "{world:?}");
        let says_stop =
            objections.iter().any(|objection| objection.next.to_string().contains("stop it there"));
        let has_quorum = visible_hosts(&world).into_iter().any(|host| world.accepts_writes(host));
        assert!(!(says_stop && has_quorum), "{objections:?}: {world:?}");
    }
}

const RUNNING: HostState = (DataState::Good, true, Link::Open);
const STOPPED: HostState = (DataState::Good, false, Link::Open);

#[test]
fn missing_disk_comes_before_each_repair_and_request() {
    for world in all_worlds().filter(|world| world.hosts.len() < 4 && !world.hosts[0].is_running) {
        let evidence = World { is_disk_missing: true, ..world }.observe(0);
        assert!(print_advice(&evidence).contains("then mount /var/lib/etcd"));
        assert!(is_blocked(&objections(&evidence, 0, false, NEWEST)));
    }
}

#[test]
fn advice_has_the_command_and_the_loss() {
    let damaged = (DataState::DamagedWal, false, Link::Open);
    let old = (DataState::Old, false, Link::Open);
    for (world, expected) in [
        (world(&[damaged, RUNNING, RUNNING]), "on the host of m3, replace it: etcdtop member replace m1"),
        (world(&[damaged]), "(loses writes after revision 20): etcdtop recover quorum"),
        (
            World { snapshot: Some(18), remembered: Some(19), ..world(&[old, STOPPED, STOPPED]) },
            "start etcd on m2, m3, which loses nothing. If they are gone for good: systemctl stop etcd; then restore the last good \
             snapshot (loses writes after revision 18: the cluster had revision 19): etcdtop snapshot restore /backup/last.db \
             --initial-cluster=m1=https://m1:2380",
        ),
        (
            world(&[STOPPED, (DataState::Recovered, true, Link::Open), STOPPED]),
            "the db here has revision 20): etcdtop member add m1 --peer-urls=https://m1:2380",
        ),
    ] {
        let text = print_advice(&world.observe(0));
        assert!(text.ends_with(expected), "{text}");
    }
}

#[test]
fn members_that_do_not_name_their_leader_count_as_a_quorum() {
    let mut evidence = world(&[(DataState::DamagedWal, false, Link::Open), RUNNING, RUNNING]).observe(0);
    evidence.peers.iter_mut().for_each(|peer| peer.state = PeerState::Running(RunningEtcd::default()));
    assert!(matches!(choose_repair(&evidence).repair, Repair::Replace(_)));
    evidence.peers[0].state = PeerState::Stopped;
    assert!(matches!(choose_repair(&evidence).repair, Repair::StartOthers { .. }));
}

#[test]
fn command_of_one_member_is_refused_on_the_host_of_another() {
    let evidence = world(&[STOPPED, STOPPED, STOPPED]).observe(1);
    let all = (0..3).map(|host| (name(host), vec![peer_url(host)])).collect_vec();
    let new_addresses = (0..3).map(|host| (name(host), vec![peer_url(host + 5)])).collect_vec();
    let check = |name, members| {
        let request =
            ClusterRequest { is_recovery: false, revision: Revision(9), name, members, former_names: &[] };
        is_blocked(&check_new_cluster(&evidence, &request))
    };
    for members in [&all[..], &all[..1], &new_addresses] {
        assert!(check("m1", members), "{members:?}");
    }
    assert!(!check("m2", &all) && !check("m2", &new_addresses));
}
