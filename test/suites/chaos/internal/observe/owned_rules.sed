# Removes from the listed nftables ruleset the addresses that need no API object.

# Networks, and the first address of each pod network, belong to the node.
s,[0-9.]+/[0-9]+,,g
s,10\.244\.[0-9]+\.[01]\b,,g
# Session affinity records the address of a client until its timeout, whether or not that client still exists.
s,[0-9.]+ \. [0-9]+ timeout [0-9a-z]+ expires,,g
