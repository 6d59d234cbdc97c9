#!/bin/bash
# Starts the kubelet as the unit of kubeadm does.
set -euo pipefail

. /var/lib/kubelet/kubeadm-flags.env
# shellcheck disable=SC2086 # the variable holds several flags
exec kubelet --config /var/lib/kubelet/config.yaml --kubeconfig /etc/kubernetes/kubelet.conf \
  --bootstrap-kubeconfig /etc/kubernetes/bootstrap-kubelet.conf $KUBELET_KUBEADM_ARGS
