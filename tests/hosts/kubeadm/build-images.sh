#!/bin/bash
# build-images.sh OUTPUT TOOLS ETCD ETCDTOP VERSION: writes the images of a node as archives into the directory OUTPUT.
#
# The nodes can reach no registry, so the images are made from plain programs. TOOLS has the downloads of
# scripts/fetch-hosts-tools, and ETCD has the programs of etcd. ETCDTOP is the program, and VERSION its tag.
set -euo pipefail
umask 022
output=$1 tools=$2 etcd=$3 etcdtop=$4 version=$5

rm -rf "$output"
mkdir -p "$output/work"
cd "$output/work"

# The programs of conda-forge need the loader, although ldd says that they are statically linked.
loader=$(ldd /bin/sh | grep -o '/[^ ]*/ld-[^ ]*')

# add DIRECTORY PROGRAM...: adds programs and their libraries to the next image.
add() {
  local directory=$1 program library
  shift
  for program; do
    install -D -t "root$directory" "$program"
    for library in "$loader" $(ldd "$program" 2>/dev/null | grep -o '/[^ ]*'); do
      install -D "$library" "root$library"
    done
  done
}

# save NAME SETTINGS: writes the image in the format of `docker save`. SETTINGS are fields of its configuration.
save() {
  local name=$1 settings=$2 file=${1##*/} digest
  install -d -m 1777 root/tmp
  digest=$(tar -C root -c . | tee layer.tar | sha256sum | cut -d ' ' -f 1)
  cat >config.json <<JSON
{"architecture": "$(dpkg --print-architecture)", "os": "linux", "config": {$settings},
 "rootfs": {"type": "layers", "diff_ids": ["sha256:$digest"]}}
JSON
  echo "[{\"Config\": \"config.json\", \"RepoTags\": [\"$name\"], \"Layers\": [\"layer.tar\"]}]" >manifest.json
  tar -cf "../${file%:*}.tar" manifest.json config.json layer.tar
}

path='"PATH=/usr/local/bin:/usr/bin"'
kubeadm=$tools/kubernetes/bin/kubeadm
names=$("$kubeadm" config images list --kubernetes-version "$("$kubeadm" version -o short)")
for program in kube-apiserver kube-controller-manager kube-scheduler; do
  add /usr/local/bin "$tools/kubernetes/bin/$program"
  save "$(grep "/$program:" <<<"$names")" "\"Env\": [$path]"
  rm -r root
done

add /usr/local/bin "$etcd"/{etcd,etcdctl,etcdutl}
save "$(grep /etcd: <<<"$names")" "\"Env\": [$path]"
rm -r root

add /bin "$tools/containerd/busybox"
save pause:test '"Entrypoint": ["/bin/busybox", "sleep", "inf"]'
rm -r root

# These two images follow Dockerfile and packaging/drill.Dockerfile.
add /usr/bin "$etcdtop"
strip root/usr/bin/etcdtop
install -d root/etc
install -d -o 65532 -g 65532 root/var/lib/etcdtop
printf 'root:x:0:0:root:/:/nonexistent\netcdtop:x:65532:65532:etcdtop:/var/lib/etcdtop:/nonexistent\n' >root/etc/passwd
start='"User": "65532:65532", "Entrypoint": ["/usr/bin/etcdtop"]'
environment=$path', "XDG_STATE_HOME=/var/lib", "XDG_DATA_HOME=/var/lib", "XDG_CONFIG_HOME=/etc", "LANG=C.UTF-8"'
save "etcdtop:$version" "$start, \"Env\": [$environment]"
add /usr/local/bin "$etcd"/{etcd,etcdutl}
save "etcdtop-drill:$version" "$start, \"Env\": [$environment, \"TMPDIR=/var/lib/etcdtop\"]"

rm -r "$output/work"
