//! Real kubeadm renews the certificates of etcd. This needs no kubelet: the test starts etcd with the flags of the manifest.

use crate::etcd_hosts::EtcdHosts;
use crate::host::downloaded;
use crate::wait_for;

#[test]
#[ignore = "make test-kubernetes: kubeadm"]
fn expired_server_and_peer_certificates_are_renewed_as_printed() {
    crate::allow_slow_programs();
    let cluster = EtcdHosts::start_on(|host| host.program(downloaded("kubernetes/bin/kubeadm")), "", 0);
    let host = &cluster.hosts[0];
    host.run(
        "cat >kubeadm.yaml <<END
apiVersion: kubeadm.k8s.io/v1beta4
kind: ClusterConfiguration
kubernetesVersion: $(kubeadm version -o short)
END
         kubeadm init phase certs all --config kubeadm.yaml
         kubeadm init phase etcd local --config kubeadm.yaml
         cp /etc/kubernetes/pki/etcd/peer.* /root/
         etcd $(sed -n 's/^ *- --/--/p' /etc/kubernetes/manifests/etcd.yaml) </dev/null >/var/log/etcd.log 2>&1 &",
    );
    for (name, url) in [("server", "https://10.77.0.1:2379"), ("peer", "https://10.77.0.1:2380")] {
        let handshake = format!(
            "cd /etc/kubernetes/pki/etcd
             curl -sSf --http1.1 --cacert ca.crt --cert /root/peer.crt --key /root/peer.key {url}/version"
        );
        wait_for("etcd", || host.try_run(&handshake).into_result());
        host.run(&format!(
            "cd /etc/kubernetes/pki/etcd
             export OPENSSL_CONF=/dev/null
             openssl x509 -x509toreq -in {name}.crt -key {name}.key -copy_extensions copy |
               openssl x509 -req -CA ca.crt -CAkey ca.key -copy_extensions copy -days -1 -out expired
             mv expired {name}.crt"
        ));
        host.try_run(&handshake).expect_text("expired");
        let renewal = format!("kubeadm certs renew etcd-{name}");
        host.try_run("etcdtop diagnose --for 0s -o json").expect_text(&renewal);
        host.run(&renewal);
        host.run(&handshake);
        let report = host.try_run("etcdtop diagnose --for 0s -o json").json().to_string();
        assert!(!report.contains("certs renew"), "{report}");
    }
}
