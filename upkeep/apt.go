package upkeep

import (
	"bytes"
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/tripod-cluster/tripod/internal/atomicfile"
)

const (
	// AptPath is where every peer serves the repository.
	AptPath = "/tripod/v1/apt/"
	// AptUser is the name that goes with Apt.Password.
	AptUser = "apt"

	sourcesFile = "/etc/apt/sources.list.d/tripod-supply.sources"
	ownDir      = "/etc/apt/tripod-supply"
	// Keyring has the keys with which the cluster signs.
	Keyring = ownDir + "/keyring.gpg"
	// PeerAuthFile holds Apt.PeerPassword. It is a file of its own because noded on the same host rewrites the other files.
	// apt reads this directory in alphabetical order and takes the first match, so this file wins over tripod-supply.conf.
	PeerAuthFile = "/etc/apt/auth.conf.d/tripod-peer.conf"

	// One of these exists while the host is a peer. The identity is elsewhere if controld has another stateDir.
	peerIdentity    = "/var/lib/controld/peer.json"
	adminKubeconfig = "/etc/controld/admin.kubeconfig"
)

// Apt is what a host's apt must know.
type Apt struct {
	Peers   []string `json:"peers"` // HOST:PORT
	CA      []byte   `json:"ca"`
	Keyring []byte   `json:"keyring"`
	// Password lets a host read the packages that are not applications, and nothing else. apt's downloader runs as a user who cannot read a node's key.
	Password string `json:"password"`
	// PeerPassword also gives access to application packages, which may contain Secrets. It is never sent to a node.
	PeerPassword string `json:"peerPassword,omitempty"`
	// Version is that of the peers: a new host gets it, and not one that waits in the supply, or has been gone back from.
	Version string `json:"version,omitempty"`
}

// files are those that say it, the list of sources last. apt takes the peers in any order, and the next if one fails.
func (a Apt) files() []atomicfile.File {
	const mark = "# Written by Tripod, and again when its peers change.\n"
	mirrors, conf, auth, peerAuth := mark, mark, mark, mark
	for _, p := range a.Peers {
		host, _, _ := net.SplitHostPort(p)
		mirrors += "https://" + p + AptPath + "\n"
		conf += fmt.Sprintf("Acquire::https::%[1]s::CaInfo \"%[2]s/ca.crt\";\nAcquire::https::Proxy::%[1]s \"DIRECT\";\n", host, ownDir)
		login := fmt.Sprintf("machine %s:%s%s login %s password ", host, p[strings.LastIndex(p, ":")+1:], AptPath, AptUser)
		auth += login + a.Password + "\n"
		peerAuth += login + a.PeerPassword + "\n"
	}
	pin := mark
	if a.Version != "" {
		pin += fmt.Sprintf("Package: %s\nPin: version %s\nPin-Priority: 995\n", strings.Join(Own, " "), a.Version)
	}
	sources := mark + "Types: deb\nURIs: mirror+file:" + ownDir + "/mirrors\nSuites: ./\nSigned-By: " + Keyring + "\n"
	var files []atomicfile.File
	if a.PeerPassword != "" {
		files = append(files, atomicfile.File{Path: PeerAuthFile, Data: []byte(peerAuth), Mode: 0o600})
	}
	return append(files, []atomicfile.File{
		{Path: ownDir + "/ca.crt", Data: a.CA, Mode: 0o644},
		{Path: Keyring, Data: a.Keyring, Mode: 0o644},
		{Path: ownDir + "/mirrors", Data: []byte(mirrors), Mode: 0o644},
		{Path: "/etc/apt/apt.conf.d/60tripod-supply", Data: []byte(conf), Mode: 0o644},
		{Path: "/etc/apt/auth.conf.d/tripod-supply.conf", Data: []byte(auth), Mode: 0o600},
		{Path: "/etc/apt/preferences.d/tripod-supply", Data: []byte(pin), Mode: 0o644},
		{Path: sourcesFile, Data: []byte(sources), Mode: 0o644},
	}...)
}

// write has the files below root be so.
func (a Apt) write(root string) error {
	// The password of a former peer would hide the valid one after the next CA rotation, or in another cluster.
	if a.PeerPassword == "" && !isPeer(root) {
		if err := removePeerPassword(root); err != nil {
			return err
		}
	}
	for _, f := range a.files() {
		path := filepath.Join(root, f.Path)
		if old, _ := os.ReadFile(path); bytes.Equal(old, f.Data) {
			continue
		}
		if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
			return err
		}
		if err := atomicfile.Write(path, bytes.NewReader(f.Data), f.Mode); err != nil {
			return err
		}
	}
	return nil
}

func isPeer(root string) bool {
	for _, file := range []string{peerIdentity, adminKubeconfig} {
		if _, err := os.Stat(filepath.Join(root, file)); !errors.Is(err, fs.ErrNotExist) {
			return true
		}
	}
	return false
}

// RemovePeerPassword takes the access to application packages from a host that is no longer a peer.
func RemovePeerPassword() error { return removePeerPassword("") }

func removePeerPassword(root string) error {
	if err := os.Remove(filepath.Join(root, PeerAuthFile)); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

// AwaitApt returns when this peer's apt knows the peers, which its Agent sees to after the first package; false: it does not
// within some seconds.
func AwaitApt(ctx context.Context) bool {
	for range 150 {
		if b, _ := os.ReadFile(sourcesFile); bytes.Contains(b, []byte(ownDir)) {
			if _, err := os.Stat(PeerAuthFile); err == nil { // noded may have written the sources first
				return true
			}
		}
		if !sleep(ctx, 100*time.Millisecond) {
			break
		}
	}
	return false
}

// Script sets a host up that has nothing of Tripod yet. Cut off on its way, it does nothing.
func (a Apt) Script() string {
	var b strings.Builder
	b.WriteString("#!/bin/sh\nset -eu\nsetup() {\n[ \"$(id -u)\" = 0 ] || { echo 'this sets up apt: run it as root' >&2; exit 1; }\n")
	fmt.Fprintf(&b, "[ -e %s ] || [ -e %s ] || rm -f %s\n", peerIdentity, adminKubeconfig, PeerAuthFile)
	for _, f := range a.files() {
		fmt.Fprintf(&b, "base64 -d <<END | install -D -m %o /dev/stdin %s\n%s\nEND\n", f.Mode, f.Path, base64.StdEncoding.EncodeToString(f.Data))
	}
	fmt.Fprintf(&b, "apt-get %s update --error-on=any </dev/null\n", strings.Join(supplyAlone, " "))
	b.WriteString("echo 'apt knows the peers. Next: apt-get install noded (for a peer: controld), and the line that joins.'\n}\nsetup\n")
	return b.String()
}

// supplyAlone keeps apt from a host's other sources, which may be out of reach, and leaves their lists.
var supplyAlone = []string{"-o", "Dir::Etc::SourceList=" + sourcesFile, "-o", "Dir::Etc::SourceParts=-", "-o", "APT::Get::List-Cleanup=false", "-o", "APT::Default-Release="}
