name: Bug
description: Tuplet does not do what its documentation says. For a vulnerability, see SECURITY.md.
labels: [bug]
body:
  - type: textarea
    attributes:
      label: What did you do?
      description: A short program or the commands, if you can.
  - type: textarea
    attributes:
      label: What did you expect, and what happened?
      description: Include the error and the server's log lines.
    validations: { required: true }
  - type: input
    attributes:
      label: Your setup
      description: The output of `tuplet --version`, the SDK, the operating system and the number of nodes.
