// Package upkeep does on a host what the cluster wishes of its packages: it keeps apt set up for the supply, and carries
// out this host's part of an upgrade.
//
// Neither daemon can do that itself: controld is not root, and both are what is being replaced. So each has a Courier that
// leaves the Wish in a file, for which systemd starts DAEMON-upkeep.service: the Agent, which acts, leaves a Report in a
// file and ends. The Courier takes that back. The Agent has no connection but apt's.
//
// An Order is on the disk from before its first act until its Report is, with the program that began it and with the packages
// of both ways. So it goes on after a kill or a power cut, and a version that does not start is taken back by the one before,
// without a peer.
package upkeep
