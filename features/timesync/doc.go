// Package timesync configures the distribution's chrony so that hosts without a time source follow the peers.
//
// The peers serve time with Network Time Security (NTS, RFC 8915), and choose a reference among themselves with chrony's
// orphan mode. A host with a working source of its own keeps it.
//
// Watch runs in both daemons and decides when to check the host. Host.Reconcile needs root: noded calls it directly,
// and controld passes its Settings to controld-time.service in a file. On a host with both daemons, controld is in
// charge. The configuration is on disk, so chrony corrects the clock at boot without either daemon.
//
// Only InstallChrony changes packages, and only the init and join commands call it.
package timesync
