package cephapi

import (
	"encoding/base64"
	"fmt"
	"io"
	"net/netip"
	"os"
	"regexp"
	"strings"

	"github.com/tripod-cluster/tripod/internal/host/textfile"
)

const maxKeyringBytes = 64 << 10

var keyringEntry = regexp.MustCompile(`\[client\.([^\]]+)\][^\[]*?\bkey\s*=\s*(\S+)`)

// ParseMonitors reads IP addresses with an optional port.
func ParseMonitors(texts []string) (monitors []netip.AddrPort, _ error) {
	for _, text := range texts {
		text = strings.TrimSuffix(strings.TrimPrefix(text, "v2:"), "/0") // This is how `ceph mon dump` prints them.
		monitor, err := netip.ParseAddrPort(text)
		if address, plainErr := netip.ParseAddr(text); plainErr == nil {
			monitor, err = netip.AddrPortFrom(address, MonitorPort), nil
		}
		if err != nil {
			return nil, fmt.Errorf("invalid monitor %q: use an IP address from `ceph mon dump`", text)
		}
		if monitor.Port() == 6789 {
			return nil, fmt.Errorf("the port of %s is for Ceph's unencrypted protocol: use the monitor's v2 address, usually with port %d", text, MonitorPort)
		}
		monitors = append(monitors, monitor)
	}
	return monitors, nil
}

// ReadKeyring returns the only user in a keyring file. Its errors do not quote the file.
func ReadKeyring(path string) (user, key string, _ error) {
	file, err := os.Open(path)
	if err != nil {
		return "", "", err
	}
	defer file.Close()
	data, err := io.ReadAll(io.LimitReader(file, maxKeyringBytes))
	if err != nil {
		return "", "", err
	}
	if entries := keyringEntry.FindAllStringSubmatch(string(textfile.Normalize(data)), -1); len(entries) == 1 {
		if _, err := base64.StdEncoding.DecodeString(entries[0][2]); err == nil {
			return entries[0][1], entries[0][2], nil
		}
	}
	return "", "", fmt.Errorf("%s is not a keyring with exactly one user: write one with `ceph auth get client.NAME -o FILE`", path)
}
