package cis

import (
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"

	"github.com/tripod-cluster/tripod/api/evidence"
)

const (
	fixMode600      = "Run `chmod 600` on the listed files."
	fixMode644      = "Run `chmod 644` on the listed files."
	fixWritable     = "Run `chmod go-w` on the listed paths."
	fixServiceOwner = "Run `chown root:root` on the listed units, and `chown root:controld` on the other paths. controld must be able to read them."
	fixRootOwner    = "Run `chown root:root` on the listed files."
	fixDaemonOwner  = "Run controld as the user controld, and run `chown controld:controld` on the listed paths."
)

var noComponentKubeconfig = noCounterpart("the component is part of controld and keeps its credentials in memory")

// peerFileControls is section 1.1.
var peerFileControls = []control{
	{"1.1.1", automated, "The API server's unit and configuration are write-protected", onPeers(serviceFileModes), fixWritable},
	{"1.1.2", automated, "The API server's unit and configuration have trusted owners", onPeers(serviceFileOwners), fixServiceOwner},
	{"1.1.3", automated, "The controller manager's unit and configuration are write-protected", onPeers(serviceFileModes), fixWritable},
	{"1.1.4", automated, "The controller manager's unit and configuration have trusted owners", onPeers(serviceFileOwners), fixServiceOwner},
	{"1.1.5", automated, "The scheduler's unit and configuration are write-protected", onPeers(serviceFileModes), fixWritable},
	{"1.1.6", automated, "The scheduler's unit and configuration have trusted owners", onPeers(serviceFileOwners), fixServiceOwner},
	{"1.1.7", automated, "etcd's unit and configuration are write-protected", onPeers(serviceFileModes), fixWritable},
	{"1.1.8", automated, "etcd's unit and configuration have trusted owners", onPeers(serviceFileOwners), fixServiceOwner},
	{"1.1.9", manual, "CNI configuration files are private", onNodes(func(n *nodeState) finding { return modeAtMost(0o600, n.CNIFiles) }),
		fixMode600},
	{"1.1.10", manual, "CNI configuration files belong to root", onNodes(func(n *nodeState) finding { return ownedByRoot(n.CNIFiles) }),
		fixRootOwner},
	{"1.1.11", automated, "The store's data directory is private", onPeers(func(p *PeerState) finding { return modeAtMost(0o700, p.DataDirs) }),
		"Run `chmod 700` on the listed directories."},
	{"1.1.12", automated, "The store's data directory belongs to a dedicated user", onPeers(dataDirOwner), fixDaemonOwner},
	{"1.1.13", automated, "Admin kubeconfigs are private", onPeers(func(p *PeerState) finding { return modeAtMost(0o600, p.KubeconfigFiles) }),
		fixMode600},
	{"1.1.14", automated, "Admin kubeconfigs belong to root", onPeers(func(p *PeerState) finding { return ownedByRoot(p.KubeconfigFiles) }),
		fixRootOwner},
	{"1.1.15", automated, "The scheduler's kubeconfig is private", noComponentKubeconfig, ""},
	{"1.1.16", automated, "The scheduler's kubeconfig belongs to root", noComponentKubeconfig, ""},
	{"1.1.17", automated, "The controller manager's kubeconfig is private", noComponentKubeconfig, ""},
	{"1.1.18", automated, "The controller manager's kubeconfig belongs to root", noComponentKubeconfig, ""},
	{"1.1.19", automated, "The PKI directory belongs to root or to controld's user", onPeers(pkiOwner), fixDaemonOwner},
	{"1.1.20", manual, "Only their owner can change certificate files", onPeers(func(p *PeerState) finding { return modeAtMost(0o644, pkiFiles(p, true)) }),
		fixMode644},
	{"1.1.21", manual, "Key files are private", onPeers(func(p *PeerState) finding { return modeAtMost(0o600, pkiFiles(p, false)) }),
		fixMode600},
}

// checkFiles passes if ok accepts every file. want describes such a file.
func checkFiles(files []evidence.File, want string, ok func(evidence.File) bool) finding {
	if len(files) == 0 {
		return notApplicable("the host has no such files")
	}
	var good, bad []string
	for _, f := range files {
		description := fmt.Sprintf("%s has mode %04o and owner %d:%d", f.Path, f.Mode.Perm(), f.UID, f.GID)
		switch {
		case f.Error != "":
			bad = append(bad, f.Error)
		case ok(f):
			good = append(good, description)
		default:
			bad = append(bad, description)
		}
	}
	if len(bad) > 0 {
		return fail("these paths must have "+want, bad...)
	}
	return pass("every path has "+want, good...)
}

func modeAtMost(limit fs.FileMode, files []evidence.File) finding {
	return checkFiles(files, fmt.Sprintf("mode %04o or stricter", limit), func(f evidence.File) bool { return f.Mode.Perm()&^limit == 0 })
}

func ownedByRoot(files []evidence.File) finding {
	return checkFiles(files, "the owner root:root", func(f evidence.File) bool { return f.UID == 0 && f.GID == 0 })
}

// serviceFileModes checks the counterparts of the static pod manifests. They cannot be private to root, because controld
// is unprivileged.
func serviceFileModes(p *PeerState) finding {
	return checkFiles(slices.Concat(p.UnitFiles, p.ConfigFiles), "write permission only for the owner", func(f evidence.File) bool { return f.Mode&0o022 == 0 })
}

func serviceFileOwners(p *PeerState) finding {
	return checkFiles(slices.Concat(p.UnitFiles, p.ConfigFiles), "root as the owner, or controld's user for configuration files", func(f evidence.File) bool {
		return f.UID == 0 || f.UID == p.UID && slices.Contains(p.ConfigFiles, f)
	})
}

func dataDirOwner(p *PeerState) finding {
	if p.UID == 0 {
		return fail("controld runs as root")
	}
	return checkFiles(p.DataDirs, "controld's user and group as the owner", func(f evidence.File) bool { return f.UID == p.UID && f.GID == p.GID })
}

// pkiOwner accepts controld's user, because the unprivileged daemon renews the certificates.
func pkiOwner(p *PeerState) finding {
	return checkFiles(p.PKIFiles, "root or controld's user and group as the owner", func(f evidence.File) bool {
		return (f.UID == 0 || f.UID == p.UID) && (f.GID == 0 || f.GID == p.GID)
	})
}

// pkiFiles selects the public or the private files of the PKI directory. A file of an unknown kind counts as private.
func pkiFiles(p *PeerState, public bool) []evidence.File {
	return slices.DeleteFunc(evidence.WithoutDirectories(p.PKIFiles), func(f evidence.File) bool {
		isPublic := slices.Contains([]string{".crt", ".pub", ".csr"}, filepath.Ext(f.Path)) || filepath.Base(f.Path) == "api-names"
		return f.Error == "" && isPublic != public
	})
}
