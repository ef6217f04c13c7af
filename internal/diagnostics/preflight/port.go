package preflight

import (
	"bufio"
	"cmp"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"

	"github.com/tripod-cluster/tripod/internal/diagnostics/health"
)

// Port checks that a daemon can listen on a TCP address (HOST:PORT, where HOST may be empty). setting says where to
// configure another port, for example "apiPort in /etc/controld/controld.yaml". Skip this check while the daemon runs.
func Port(address, setting string) health.Result {
	_, port, _ := net.SplitHostPort(address) // Listen reports a malformed address
	listener, err := net.Listen("tcp", address)
	switch {
	case errors.Is(err, syscall.EADDRINUSE):
		return health.CheckPort.Fail(fmt.Sprintf("port %s is in use by %s", port, cmp.Or(portOwner(port), "another program")), "stop it, or set "+setting+", then run this again")
	case err != nil:
		return health.CheckPort.Fail(fmt.Sprintf("port %s cannot be bound: %v", port, err), "correct the listen address or "+setting)
	}
	listener.Close()
	return health.CheckPort.Pass("port " + port + " is free")
}

// portOwner names the process that listens on a TCP port, from /proc.
func portOwner(port string) string {
	inodes := map[string]bool{}
	for _, f := range []string{"/proc/net/tcp", "/proc/net/tcp6"} {
		file, err := os.Open(f)
		if err != nil {
			continue
		}
		for s := bufio.NewScanner(file); s.Scan(); {
			w := strings.Fields(s.Text())
			if len(w) < 10 || w[3] != "0A" { // LISTEN, proc_net_tcp(5)
				continue
			}
			_, p, _ := strings.Cut(w[1], ":")
			if n, err := strconv.ParseUint(p, 16, 16); err == nil && strconv.FormatUint(n, 10) == port {
				inodes["socket:["+w[9]+"]"] = true
			}
		}
		file.Close()
	}
	fds, _ := filepath.Glob("/proc/[0-9]*/fd/*")
	for _, fd := range fds {
		if to, err := os.Readlink(fd); err == nil && inodes[to] {
			pid := strings.Split(fd, "/")[2]
			name, _ := os.ReadFile("/proc/" + pid + "/comm")
			return fmt.Sprintf("%s (pid %s)", strings.TrimSpace(string(name)), pid)
		}
	}
	return ""
}
