# One pull request a month for each ecosystem. Major updates of libraries come one by one.
version: 2
updates:
  - package-ecosystem: npm
    directories:
      [/, /client/packages, /docs/site, /server/deploy/tools, /server/test/queries/packages]
    schedule: { interval: monthly }
    groups:
      npm: { update-types: [minor, patch] }
  - package-ecosystem: pip
    directories: [/client/python]
    schedule: { interval: monthly }
    groups:
      pip: { update-types: [minor, patch] }
    # The package keeps its lowest supported versions.
    versioning-strategy: increase-if-necessary
  - package-ecosystem: maven
    directories: [/client/java]
    schedule: { interval: monthly }
    groups:
      maven: { update-types: [minor, patch] }
  - package-ecosystem: github-actions
    directories: [/, /.github/actions/languages]
    schedule: { interval: monthly }
    groups:
      github-actions: { patterns: ["*"] }
