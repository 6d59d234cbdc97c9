# etcdtop on the control plane of kubeadm: kubectl apply -k assets/kubernetes/base
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
namespace: etcdtop
resources:
  - namespace.yaml
  - defrag.yaml
  - snapshot.yaml
  - diagnose.yaml
  - drill.yaml
# Set newName to the name of the image in your registry.
images:
  - name: etcdtop
    newName: etcdtop
    newTag: 0.3.0
  - name: etcdtop-drill
    newName: etcdtop-drill
    newTag: 0.3.0
