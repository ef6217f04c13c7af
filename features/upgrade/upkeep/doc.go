// Package upkeep is the host-side package upgrade agent. It configures apt for the supply, and carries out this host's
// part of a cluster upgrade.
//
// The daemons cannot do this themselves: controld does not run as root, and both daemons are replaced by an upgrade.
// Each daemon therefore runs a TaskRelay, which writes the DesiredState to a file. systemd then starts
// DAEMON-upkeep.service, in which the Agent does the work, writes a Report file and exits. The TaskRelay sends the
// Report to the cluster. The Agent uses the network only through apt. It validates the file and every value in it.
//
// A Task stays on disk from before its first step until its Report is written, together with the binary that started it
// and both the new and the old packages. It therefore resumes after a crash or power failure, and the old binary can
// roll back a version that does not start, without contacting a peer.
package upkeep
