name: Bug
description: etcdtop fails, or shows something that is wrong
labels: [bug]
body:
  - type: markdown
    attributes:
      value: This issue is public. Do not report a vulnerability here. Use *Security*, then *Report a vulnerability*.
  - type: input
    id: version
    attributes:
      label: Version
      description: The output of `etcdtop --version`. For a build from source, add the commit.
      placeholder: etcdtop 0.3.0
    validations:
      required: true
  - type: input
    id: environment
    attributes:
      label: Environment
      description: The version of etcd, how it runs, and your system. For a problem on screen, add the terminal.
      placeholder: etcd 3.6.4, kubeadm, Debian 13 on x86-64, tmux
  - type: textarea
    id: problem
    attributes:
      label: What happened?
      description: Your command or keys, the output, and what you expected. Remove passwords and private names.
    validations:
      required: true
  - type: textarea
    id: diagnosis
    attributes:
      label: Diagnosis
      description: |
        Run this with your usual connection flags. It changes nothing in the cluster. Exit code 1 or 2 means that it found a problem.

        `etcdtop diagnose --explain`

        The output contains the names and addresses of your members, paths, names of keys, and lines from the log of etcd.

        **Read it first, and remove what is private.** Then paste it here. Never attach a snapshot: it contains all your data.
      render: text
