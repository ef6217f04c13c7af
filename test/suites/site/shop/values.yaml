who: first
sale: true
# Version 1 has no hook.
preUpgradeURL: ""
preUpgradeRetries: 0
