name: Feature
description: You need something that Tuplet cannot do.
labels: [enhancement]
body:
  - type: textarea
    attributes:
      label: What do you want to build?
      description: Describe the problem, and what you do today instead.
    validations: { required: true }
  - type: textarea
    attributes:
      label: How should it work?
      description: An example of the code or command that you would like to write.
