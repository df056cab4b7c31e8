name: Bug report
description: Tanist did something wrong, said something wrong, or did not act.
labels: [bug]
body:
  - type: markdown
    attributes:
      value: |
        If Tanist is harming a cluster right now, run `tanist pause --reason "..."` first. Kafka's own failover keeps working.

        Do not report a vulnerability here: `SECURITY.md` says how. `docs/limits.md` lists the limits that are known already.
  - type: textarea
    id: what-happened
    attributes:
      label: What happened, and what did you expect?
      description: Include the commands that you ran. If `tanist simulate` can show the problem, add the scenario.
    validations:
      required: true
  - type: input
    id: tanist-version
    attributes:
      label: Version of Tanist
      description: The output of `tanist --version`.
    validations:
      required: true
  - type: input
    id: cluster
    attributes:
      label: Your cluster
      description: The release of Kafka, the numbers of brokers, racks and partitions, and the mode of Tanist.
      placeholder: Kafka 4.1.0, 6 brokers in 3 racks, 2,000 partitions, mode auto
  - type: textarea
    id: output
    attributes:
      label: What Tanist says
      description: >-
        The output of `tanist status`, and for an incident that of `tanist why inc-17 --details`.
        It can contain the names of topics, hosts and people, so remove what must stay private.
      render: text
