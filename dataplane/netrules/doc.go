// Package netrules writes netfilter rules over netlink, as native nftables tables or as iptables-compatible rules.
//
// Table and IncrementalTable write native nftables tables with their sets and maps, which `nft list table` prints. A
// Table compares its whole content on each change. An IncrementalTable tracks the elements and chains that changed, for
// the large table of the nftables proxy mode. A ProtectedTable is a Table that a firewall reload cannot flush.
//
// Writer writes iptables rules in the form that iptables-nft itself writes, so that iptables-save and iptables -S
// print them with their chains and comments.
//
// A Writer owns the chains named by its Base and Plans, and one jump rule in each built-in chain named by the Base. It
// never touches other chains and rules in the same tables, such as Docker's or the operator's. Apply writes
// one transaction, so a packet sees either the old rules or the new ones.
//
// Each rule of a Writer carries a comment and a fingerprint of its content in its user data. Sync uses the fingerprint
// to recognize rules that are already correct, even after a restart, and preserves them and their counters. Verify
// compares the fingerprints in the background, while updates continue.
//
// The wire formats come from linux/netfilter/nf_tables.h, nfnetlink.h, and the xt_*.h header of each match and target,
// as installed by linux-libc-dev. The struct layouts are valid on 64-bit machines of either byte order. Only
// xt_statistic contains a pointer, and the kernel ignores it.
package netrules
