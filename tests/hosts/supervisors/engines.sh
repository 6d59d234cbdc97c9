#!/bin/bash
# Prepares a host for Docker with Compose and for Podman, and writes the files of an image to /root/image.tar.
set -euo pipefail

# Podman has no daemon, so each call must enter the cgroups of the host.
cat >/usr/local/bin/podman <<'END'
#!/bin/sh
exec /opt/supervisors/isolate.sh /opt/tools/podman/root/usr/bin/podman "$@"
END
cat >/usr/local/bin/iptables <<'END'
#!/bin/sh
XTABLES_LIBDIR=$(echo /opt/tools/iptables/root/usr/lib/*/xtables) exec /opt/tools/iptables/bin/iptables-legacy "$@"
END
# For the firewall plugin of Podman.
ln -s /opt/tools/iptables/root/usr/sbin/ip6tables-legacy /usr/local/bin/ip6tables
chmod +x /usr/local/bin/{podman,iptables}
ldconfig -X /opt/tools/{podman,iptables}/root/usr/lib/*-linux-gnu
ln -s /opt/tools/engines/usr/{bin/{docker,conmon},sbin/{dockerd,docker-proxy}} /opt/tools/containerd/bin/* /usr/local/bin/
mkdir -p /usr/local/lib/docker/cli-plugins /etc/containers /var/tmp
ln -s /opt/tools/compose/bin/docker-compose /usr/local/lib/docker/cli-plugins/
echo '{"default": [{"type": "insecureAcceptAnything"}]}' >/etc/containers/policy.json
cat >/etc/containers/containers.conf <<'END'
[containers]
default_ulimits = []
[engine]
cgroup_manager = "cgroupfs"
events_logger = "file"
[network]
cni_plugin_dirs = ["/opt/tools/engines/usr/lib/cni"]
END

# shellcheck disable=SC2046 # one word for each library
tar --create --dereference --file /root/image.tar /usr/local/bin/etcd $(ldd /usr/local/bin/etcd | grep -o '/[^ ]*')
