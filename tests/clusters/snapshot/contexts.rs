//! Two contexts share the default snapshot directory.

use std::fs;
use std::path::{Path, PathBuf};

use etcdtop::sandbox::SandboxOptions;
use tempfile::TempDir;

use crate::common::proxy::{FaultProxy, free_port};
use crate::common::run::{RunOutput, json, run_with};
use crate::common::wait_timeout;
use crate::support::cluster::TestCluster;

struct Laptop(TempDir);

impl Laptop {
    fn new(prod: &TestCluster, pay: &TestCluster) -> Self {
        let laptop = Self(tempfile::tempdir().unwrap());
        let (prod, pay) = (prod.endpoints_text(), pay.endpoints_text());
        let text =
            format!("[contexts.prod]\nendpoints = ['{prod}']\n[contexts.pay]\nendpoints = ['{pay}']\n");
        fs::write(laptop.config(), text).unwrap();
        laptop
    }

    fn config(&self) -> PathBuf {
        self.0.path().join("config.toml")
    }

    fn choose(&self, context: &str) {
        let text = fs::read_to_string(self.config()).unwrap();
        fs::write(self.config(), format!("current_context = '{context}'\n{text}")).unwrap();
    }

    fn run(&self, command: &str, code: i32) -> RunOutput {
        let (home, config) = (self.0.path().to_str().unwrap(), self.config());
        let env =
            [("XDG_STATE_HOME", home), ("XDG_DATA_HOME", home), ("ETCDTOP_CONFIG", config.to_str().unwrap())];
        let output = run_with(&command.split(' ').collect::<Vec<_>>(), &env);
        assert_eq!(output.code, code, "{command}: {}", output.all());
        output
    }

    fn save(&self, cluster: &TestCluster, flag: &str) -> PathBuf {
        cluster.etcdctl(&["put", "key", "value"]);
        self.run(&format!("snapshot save {flag}"), 0).out.trim().into()
    }

    #[track_caller]
    fn expect_drill(&self, command: &str, file: &Path) {
        let output = self.run(command, 0);
        assert!(output.err.contains(file.to_str().unwrap()), "not {}: {}", file.display(), output.all());
    }
}

async fn two_clusters(peers: fn() -> Vec<(u16, String)>) -> (TestCluster, TestCluster) {
    let options = || SandboxOptions { members: 1, peers: peers(), ..SandboxOptions::default() };
    TestCluster::start_two(options(), options()).await
}

#[tokio::test(flavor = "multi_thread")]
async fn prune_removes_only_the_files_of_its_context() {
    let (prod, pay) = two_clusters(Vec::new).await;
    let laptop = Laptop::new(&prod, &pay);
    let [prod_by_flag, pay_by_flag] = [&prod, &pay].map(|c| format!("--endpoints={}", c.endpoints_text()));
    let save_twice =
        |cluster: &TestCluster, flag: &str| [0, 1].map(|_| laptop.save(cluster, flag))[0].clone();
    let mut old = vec![save_twice(&prod, &prod_by_flag)];
    laptop.run("snapshot prune --keep-last=1 --yes --context=pay", 3);
    old.extend([save_twice(&prod, "--context=prod"), save_twice(&pay, "--context=pay")]);
    old.push(save_twice(&pay, &pay_by_flag));
    drop((prod, pay));
    let count = |flags: &str| {
        let rows = json(&laptop.run(&format!("snapshot prune --keep-last=1 --dry-run -o json{flags}"), 0));
        rows.as_array().unwrap().len()
    };
    assert_eq!(count(""), 8, "without a context, all clusters count");
    laptop.choose("prod");
    assert_eq!([count(""), count(&format!(" {prod_by_flag}")), count(" --config=/dev/null")], [4, 4, 8]);
    laptop.run("snapshot prune --keep-last=1 --yes --context=pay", 0);
    assert_eq!(old.iter().map(|file| file.exists()).collect::<Vec<_>>(), [true, true, false, false]);
}

#[tokio::test(flavor = "multi_thread")]
async fn drill_takes_the_newest_file_of_its_context() {
    let (prod, pay) = two_clusters(Vec::new).await;
    let laptop = Laptop::new(&prod, &pay);
    let without_context = laptop.save(&prod, &format!("--endpoints={}", prod.endpoints_text()));
    laptop.run("--context=pay snapshot drill", 1);
    laptop.expect_drill("--context=prod snapshot drill", &without_context);
    let of_prod = laptop.save(&prod, "--context=prod");
    let by_etcdctl = |cluster: &TestCluster, name: &str| {
        let file = of_prod.with_file_name(name);
        cluster.etcdctl(&["snapshot", "save", file.to_str().unwrap()]);
        file
    };
    by_etcdctl(&prod, "a.db");
    laptop.run("--context=pay snapshot drill", 1);
    let of_pay = laptop.save(&pay, "--context=pay");
    laptop.expect_drill("snapshot drill", &of_pay);
    laptop.expect_drill(&format!("--context=prod snapshot drill {}", of_pay.display()), &of_pay);
    let newest = by_etcdctl(&prod, "b.db");
    by_etcdctl(&pay, "c.db");
    drop((prod, pay));
    laptop.expect_drill("--context=prod snapshot drill", &newest);
    fs::write(&newest, "damaged").unwrap();
    laptop.run("--context=prod snapshot drill", 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn drill_knows_its_cluster_by_any_address() {
    // Both get the same member id. A single member never connects to its peer URL.
    let (prod, pay) = two_clusters(|| vec![(free_port(), "127.0.0.1:1".into())]).await;
    let laptop = Laptop::new(&prod, &pay);
    let direct = prod.endpoints_text().replace("http://", "");
    let balancer = FaultProxy::to(direct.clone()).await;
    let localhost = direct.replace("127.0.0.1", "localhost");
    let contexts =
        [("balanced", &balancer.address), ("local", &localhost), ("unknown", &"127.0.0.1:1".into())];
    let contexts =
        contexts.map(|(name, endpoint)| format!("[contexts.{name}]\nendpoints = ['{endpoint}']\n"));
    fs::write(laptop.config(), contexts.concat()).unwrap();
    let by_etcdctl = |cluster: &TestCluster, name: &str| {
        let file = laptop.0.path().join(name);
        cluster.etcdctl(&["put", name, "value"]);
        cluster.etcdctl(&["snapshot", "save", file.to_str().unwrap()]);
        file
    };
    let of_prod = by_etcdctl(&prod, "a.db");
    let of_pay = by_etcdctl(&pay, "b.db");
    let drill = |context: &str, code| {
        laptop
            .run(&format!("--context={context} snapshot drill {} -o json", laptop.0.path().display()), code)
            .err
    };
    assert!(drill("balanced", 0).contains(of_pay.to_str().unwrap()), "the skipped file is named");

    // Retention removes nothing that may be of another cluster.
    let saved = [0, 1].map(|_| laptop.save(&pay, &format!("--endpoints={}", pay.endpoints_text())));
    laptop.run("--context=balanced snapshot prune --keep-last=1 --yes", 3);
    assert!(saved.iter().all(|file| file.exists()));

    drop((prod, pay));
    fs::remove_file(of_pay).unwrap();
    drill("balanced", 0);
    drill("local", 0);
    assert!(drill("unknown", 1).contains(of_prod.to_str().unwrap()));
}

#[tokio::test(flavor = "multi_thread")]
async fn drill_believes_its_cluster_more_than_a_similar_address() {
    let (mut prod, pay) = two_clusters(|| vec![(free_port(), "127.0.0.1:1".into())]).await;
    let laptop = Laptop::new(&prod, &pay);
    let localhost = prod.endpoints_text().replace("127.0.0.1", "localhost");
    fs::write(laptop.config(), format!("[contexts.local]\nendpoints = ['{localhost}']\n")).unwrap();
    prod.etcdctl(&["put", "key", "of the first cluster"]);
    prod.etcdctl(&["snapshot", "save", laptop.0.path().join("a.db").to_str().unwrap()]);
    prod.kill(0);
    prod.delete_data(0).unwrap();
    prod.restart(0).unwrap();
    prod.wait_ready(wait_timeout()).await.unwrap();
    prod.etcdctl(&["put", "key", "of the second cluster"]);
    laptop.run(&format!("--context=local snapshot drill {}", laptop.0.path().display()), 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn restore_of_a_wiped_cluster_is_not_advised_from_another_context_with_its_id() {
    // A single member never connects to its peer URL.
    let (mut prod, pay) = two_clusters(|| vec![(free_port(), "127.0.0.1:1".into())]).await;
    let laptop = Laptop::new(&prod, &pay);
    let of_prod = laptop.save(&prod, "--context=prod");
    let of_pay = laptop.save(&pay, "--context=pay");
    prod.kill(0);
    prod.delete_data(0).unwrap();
    prod.restart(0).unwrap();
    prod.wait_ready(wait_timeout()).await.unwrap();
    let report = laptop.run("--context=prod diagnose --for=0s -o json", 2).out;
    let is_named = |file: &Path| report.contains(file.to_str().unwrap());
    assert_eq!([is_named(&of_prod), is_named(&of_pay)], [true, false], "{report}");
}
