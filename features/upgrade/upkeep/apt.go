package upkeep

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/tripod-cluster/tripod/api/upkeepapi"
	"github.com/tripod-cluster/tripod/internal/host/atomicfile"
	"github.com/tripod-cluster/tripod/internal/host/delay"
	"github.com/tripod-cluster/tripod/internal/host/osrelease"
)

const (
	// AptUser is the user name for Apt.Password.
	AptUser = "apt"

	sourcesFile  = "/etc/apt/sources.list.d/tripod-supply.sources"
	aptConfigDir = "/etc/apt/tripod-supply"
	mirrorsFile  = aptConfigDir + "/mirrors"
	// Keyring is the file with the public keys that verify the cluster's apt repository.
	Keyring = aptConfigDir + "/keyring.gpg"
	// PeerAuthFile holds Apt.PeerPassword. It is a file of its own because noded on the same host rewrites the other files.
	// apt reads this directory in alphabetical order and takes the first match, so this file wins over tripod-supply.conf.
	PeerAuthFile = "/etc/apt/auth.conf.d/tripod-peer.conf"

	// One of these exists while the host is a peer. The identity is elsewhere if controld has another stateDir.
	peerIdentityFile = "/var/lib/controld/peer.json"
	adminKubeconfig  = "/etc/controld/admin.kubeconfig"

	// commonSuite has only the packages for all releases. It serves hosts whose release is unknown.
	commonSuite = "all"
)

// aptFiles returns apt's configuration files for a host of the given suite, with the sources list last. apt tries the peers
// in any order, and fails over to the next.
//
// The suite is part of the mirrors' URLs, not of the sources list, from which apt names its package lists. The lists
// thus stay valid during an upgrade, while an old and a new daemon on one host both write these files.
func aptFiles(a upkeepapi.Apt, suite string) []atomicfile.File {
	repository := upkeepapi.AptPath + "suites/" + suite + "/"
	const mark = "# Written by Tripod, and again when its peers change.\n"
	mirrors, conf, auth, peerAuth := mark, mark, mark, mark
	for _, p := range a.Peers {
		host, _, _ := net.SplitHostPort(p)
		mirrors += "https://" + p + repository + "\n"
		conf += fmt.Sprintf("Acquire::https::%[1]s::CaInfo \"%[2]s/ca.crt\";\nAcquire::https::Proxy::%[1]s \"DIRECT\";\n", host, aptConfigDir)
		login := fmt.Sprintf("machine %s:%s%s login %s password ", host, p[strings.LastIndex(p, ":")+1:], upkeepapi.AptPath, AptUser)
		auth += login + a.Password + "\n"
		peerAuth += login + a.PeerPassword + "\n"
	}
	sources := mark + "Types: deb\nURIs: mirror+file:" + mirrorsFile + "\nSuites: ./\nSigned-By: " + Keyring + "\n"
	var files []atomicfile.File
	if a.PeerPassword != "" {
		files = append(files, atomicfile.File{Path: PeerAuthFile, Data: []byte(peerAuth), Mode: 0o600})
	}
	return append(files, []atomicfile.File{
		{Path: aptConfigDir + "/ca.crt", Data: a.CA, Mode: 0o644},
		{Path: Keyring, Data: a.Keyring, Mode: 0o644},
		{Path: mirrorsFile, Data: []byte(mirrors), Mode: 0o644},
		{Path: "/etc/apt/apt.conf.d/60tripod-supply", Data: []byte(conf), Mode: 0o644},
		{Path: "/etc/apt/auth.conf.d/tripod-supply.conf", Data: []byte(auth), Mode: 0o600},
		{Path: "/etc/apt/preferences.d/tripod-supply", Data: []byte(mark + aptPreferences(a)), Mode: 0o644},
		{Path: sourcesFile, Data: []byte(sources), Mode: 0o644},
	}...)
}

// aptPreferences returns the apt pins.
func aptPreferences(a upkeepapi.Apt) (pins string) {
	if a.Version != "" {
		pins += fmt.Sprintf("Package: %s\nPin: version %s\nPin-Priority: 995\n\n", strings.Join(upkeepapi.Own, " "), a.Version)
	}
	// Prefer Tripod's transitional package to a distribution's kubectl. A priority below 1000 never replaces an installed
	// kubectl of a higher version.
	pins += "Package: kubectl\nPin: version 0.*\nPin-Priority: 991\n"
	return pins
}

// writeApt updates apt's configuration files under root, for the release that os-release names now.
func writeApt(a upkeepapi.Apt, root string) error {
	// The password of a former peer would hide the valid one after the next CA rotation, or in another cluster.
	if a.PeerPassword == "" && !isPeer(root) {
		if err := removePeerPassword(root); err != nil {
			return err
		}
	}
	release, _ := osrelease.Read(root) // a host without os-release gets commonSuite
	for _, f := range aptFiles(a, cmp.Or(release.Suite(), commonSuite)) {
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
	for _, file := range []string{peerIdentityFile, adminKubeconfig} {
		if _, err := os.Stat(filepath.Join(root, file)); !errors.Is(err, fs.ErrNotExist) {
			return true
		}
	}
	return false
}

// RemovePeerPassword revokes access to application packages on a host that is no longer a peer.
func RemovePeerPassword() error { return removePeerPassword("") }

func removePeerPassword(root string) error {
	if err := os.Remove(filepath.Join(root, PeerAuthFile)); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

// AwaitApt waits up to 15 seconds for this peer's apt to be configured for the supply, and reports whether it is. The
// Agent configures apt after the first package is added.
func AwaitApt(ctx context.Context) bool {
	for range 150 {
		if b, _ := os.ReadFile(sourcesFile); bytes.Contains(b, []byte(aptConfigDir)) {
			if _, err := os.Stat(PeerAuthFile); err == nil { // noded may have written the sources first
				return true
			}
		}
		if !delay.Sleep(ctx, 100*time.Millisecond) {
			break
		}
	}
	return false
}

// supplyOnlyOptions makes apt ignore the host's other sources, which may be unreachable, without deleting their package
// lists.
var supplyOnlyOptions = []string{"-o", "Dir::Etc::SourceList=" + sourcesFile, "-o", "Dir::Etc::SourceParts=-", "-o", "APT::Get::List-Cleanup=false", "-o", "APT::Default-Release="}
