//! Follows `docs/guides/prometheus.md` with a real Prometheus. Debian builds it without discovery for Kubernetes, so
//! only the Service of the `ServiceMonitor` is checked.

use etcdtop::host::binaries::cache_directory;
use itertools::Itertools;

use crate::host::Host;
use crate::kubeadm::wait_until_ready;
use crate::wait_for;

const GUIDE: &str = include_str!("../../../docs/guides/prometheus.md");
const SCRAPE_CONFIG: &str = include_str!("../../../assets/prometheus/scrape-config.yaml");
const SERVICE_MONITOR: &str = include_str!("../../../assets/prometheus/service-monitor.yaml");

const QUERY_UP: &str = r#"
    exec 3<>/dev/tcp/127.0.0.1/9090
    printf 'GET /api/v1/query?query=up HTTP/1.0\r\n\r\n' >&3
    tail -n 1 <&3 | jq -r '[.data.result[] | "\(.metric.job) \(.metric.pod) \(.metric.instance) \(.value[1])"] | sort[]'"#;

pub(super) fn check_scrape(nodes: &[Host]) {
    let [first, _, last] = nodes else { unreachable!() };
    // Without this file, Prometheus is installed on the machine, whose /usr each host has.
    if let Ok(program) = std::fs::read(cache_directory().join("prometheus/bin/prometheus")) {
        first.write("/usr/local/bin/prometheus", program);
        first.run("chmod +x /usr/local/bin/prometheus");
    }
    first.write("/root/prometheus.yml", SCRAPE_CONFIG.replace("10.0.0.", "10.77.0."));
    first.run("setsid prometheus --config.file prometheus.yml --storage.tsdb.path data >/var/log/prometheus.log 2>&1 &");
    first.write("/root/service.yaml", SERVICE_MONITOR.split("---").next().unwrap());
    first.run("kubectl apply -f service.yaml");
    wait_for_targets(nodes, [0, 0, 0]);

    let open_port = GUIDE.lines().find(|line| line.starts_with("sed -i")).unwrap();
    for (node, up) in nodes.iter().zip([[1, 0, 0], [1, 1, 0], [1, 1, 1]]) {
        node.run(open_port);
        wait_for_targets(nodes, up);
        wait_until_ready(node);
    }

    last.run("mv /etc/kubernetes/manifests/etcd.yaml /etc/kubernetes/");
    wait_for_targets(nodes, [1, 1, 0]);
    let addresses = "kubectl -n kube-system get endpointslices -l kubernetes.io/service-name=etcd-metrics \
        -o jsonpath='{.items[*].endpoints[*].addresses[*]}'";
    assert_eq!(
        first.run(addresses).split(' ').sorted().collect_vec(),
        nodes.iter().map(|node| &node.address).collect_vec()
    );
    last.run("mv /etc/kubernetes/etcd.yaml /etc/kubernetes/manifests/");
    wait_for_targets(nodes, [1, 1, 1]);
}

#[track_caller]
fn wait_for_targets(nodes: &[Host], up: [u8; 3]) {
    let line = |(node, up): (&Host, u8)| format!("etcd etcd-{} {}:2381 {up}", node.name, node.address);
    let expected = nodes.iter().zip(up).map(line).join("\n");
    wait_for(&expected, || {
        let targets = nodes[0].try_run(QUERY_UP).into_result()?;
        if targets == expected { Ok(()) } else { Err(targets) }
    });
}
