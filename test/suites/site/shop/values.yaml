who: first
sale: true
# Version 1 has no hook, because an earlier release installs it.
preUpgradeURL: ""
preUpgradeRetries: 0
