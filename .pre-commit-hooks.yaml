# Hooks for https://pre-commit.com. They run the `cairn` on PATH, so nothing is built or fetched:
#
#   repos:
#     - repo: <this repository>
#       rev: <a release>
#       hooks:
#         - id: cairn-fmt
#         - id: cairn-check
#           args: [rules/]        # the folder of the rule set; default: the whole repository

- id: cairn-fmt
  name: cairn fmt
  description: Rule files have their canonical layout.
  entry: cairn fmt --check --diff
  language: system
  files: '\.(rules|test)\.hcl$'
  types: [file]

- id: cairn-check
  name: cairn check
  description: The rule set has no errors. All its files are checked together.
  entry: cairn check
  args: [.]
  language: system
  files: '\.(rules|test)\.hcl$'
  pass_filenames: false
