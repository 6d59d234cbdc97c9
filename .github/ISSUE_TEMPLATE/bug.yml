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
      placeholder: etcdtop 0.2.0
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
    id: bundle
    attributes:
      label: Bundle
      description: |
        Run this with your usual connection flags. It changes nothing in the cluster. Exit code 1 or 2 means that it found a problem.

        `etcdtop diagnose --bundle bug.json --anonymise`

        The bundle is one JSON file. It contains the versions, the status and metrics of each member, the findings, and the settings
        of etcdtop. For a member on this host, it also contains disk, memory and some flags. It contains no values from etcd,
        no passwords and no private keys.

        `--anonymise` replaces names, hosts, ids and paths. Without it they stay, and a finding can quote an error from the log of etcd.

        **Read the file first.** Then drag it into this field. Never attach a snapshot: it contains all your data.
