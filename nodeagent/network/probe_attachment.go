package network

import (
	"bytes"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"
)

const (
	// probeIDPrefix starts the container ID under which a probe leases its addresses.
	probeIDPrefix      = "tripod-doctor-"
	probePluginTimeout = 8 * time.Second
)

// ProbeAttachment is the connection of a diagnostic network namespace to the pod bridge.
type ProbeAttachment struct {
	Addresses []netip.Addr
	MTU       int

	id, netnsPath string
	binDirs       []string
	config        []byte
}

// AttachProbe connects a network namespace to the built-in network, with the CNI plugin and the settings that pods get.
// The caller must call Detach. It takes no context, because a plugin that is interrupted may leak an address.
func (n *Network) AttachProbe(netnsPath string) (*ProbeAttachment, error) {
	path := filepath.Join(n.cfg.CNIConfDir, cniFile)
	content, err := os.ReadFile(path)
	if err != nil {
		return nil, fmt.Errorf("read the CNI configuration: %w", err)
	}
	var list struct{ Plugins []map[string]any }
	if json.Unmarshal(content, &list) != nil || len(list.Plugins) == 0 || list.Plugins[0]["type"] != "bridge" {
		return nil, fmt.Errorf("%s is not the CNI configuration that noded wrote", path)
	}
	bridge := list.Plugins[0]
	bridge["cniVersion"], bridge["name"] = cniVersion, cniName
	mtu, _ := bridge["mtu"].(float64)
	a := &ProbeAttachment{MTU: int(mtu), id: probeIDPrefix + rand.Text(), netnsPath: netnsPath, binDirs: n.cfg.CNIBinDirs}
	if a.config, err = json.Marshal(bridge); err != nil {
		return nil, err
	}
	result, err := a.runBridgePlugin("ADD")
	if err != nil {
		_ = a.Detach() // The first error has the cause.
		return nil, err
	}
	a.Addresses = sandbox{Result: result}.attachment().ips
	return a, nil
}

// Detach removes the namespace's interface and releases its addresses.
func (a *ProbeAttachment) Detach() error {
	_, err := a.runBridgePlugin("DEL")
	return errors.Join(err, removeIPLeases(a.id))
}

// ReleaseProbeAddresses releases the addresses of all probes. It cleans up after a process that was killed.
func (n *Network) ReleaseProbeAddresses() error { return removeIPLeases(probeIDPrefix) }

func removeIPLeases(idPrefix string) (err error) {
	leases, _ := filepath.Glob(filepath.Join(ipamDir, cniName, "*")) // The pattern is valid.
	for _, path := range leases {
		if owner, _ := os.ReadFile(path); bytes.HasPrefix(owner, []byte(idPrefix)) {
			err = errors.Join(err, os.Remove(path))
		}
	}
	return err
}

func (a *ProbeAttachment) runBridgePlugin(command string) ([]byte, error) {
	dir := slices.IndexFunc(a.binDirs, func(d string) bool { return missing([]string{d}, "bridge") == nil })
	if dir < 0 {
		return nil, errors.New("the CNI plugin bridge is missing")
	}
	ctx, cancel := context.WithTimeout(context.Background(), probePluginTimeout)
	defer cancel()
	cmd := exec.CommandContext(ctx, filepath.Join(a.binDirs[dir], "bridge"))
	cmd.Stdin, cmd.WaitDelay = bytes.NewReader(a.config), time.Second
	cmd.Env = []string{"PATH=" + os.Getenv("PATH"), "CNI_COMMAND=" + command, "CNI_CONTAINERID=" + a.id,
		"CNI_NETNS=" + a.netnsPath, "CNI_IFNAME=eth0", "CNI_PATH=" + strings.Join(a.binDirs, ":")}
	out, err := cmd.Output()
	if err != nil {
		return nil, fmt.Errorf("the CNI plugin bridge failed: %w: %s", err, strings.Join(strings.Fields(string(out)), " "))
	}
	return out, nil
}
