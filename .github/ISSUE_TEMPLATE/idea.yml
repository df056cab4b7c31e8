name: Idea
description: Suggest something that Tanist should do, or do better.
labels: [enhancement]
body:
  - type: textarea
    id: problem
    attributes:
      label: Which problem do you have?
      description: Describe what happened on your cluster, or which job takes too long, and what you do about it today.
    validations:
      required: true
  - type: textarea
    id: idea
    attributes:
      label: What should Tanist do?
      description: If it would change Kafka by itself, also say what happens if it is wrong.
