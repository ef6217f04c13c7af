package preflight

import (
	"bufio"
	"errors"
	"fmt"
	"net"
	"os"
	"os/user"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"

	"github.com/tripod-cluster/tripod/api/health"
)

// Port checks that a daemon can listen on a TCP address (HOST:PORT, where HOST may be empty). setting says where to
// configure another port, for example "apiPort in /etc/controld/controld.yaml". Skip this check while the daemon runs.
func Port(address, setting string) health.Result {
	_, port, _ := net.SplitHostPort(address) // Listen reports a malformed address
	listener, err := net.Listen("tcp", address)
	switch {
	case errors.Is(err, syscall.EADDRINUSE):
		return health.CheckPort.Fail(fmt.Sprintf("port %s is in use by %s", port, append(portOwners(port), "another program")[0]), "stop it, or set "+setting+", then run this again")
	case err != nil:
		return health.CheckPort.Fail(fmt.Sprintf("port %s cannot be bound: %v", port, err), "correct the listen address or "+setting)
	}
	listener.Close()
	return health.CheckPort.Pass("port " + port + " is free")
}

// PortConflict returns an error if a program other than daemon holds a TCP address. It binds only after it has seen such
// a program, so it cannot disturb a daemon that is starting. Of the processes that the caller may not inspect, those of
// other users count if the caller runs as the daemon's user, as the check in a reload does.
func PortConflict(daemon, key, address string) error {
	_, port, _ := net.SplitHostPort(address) // A malformed address has no owner.
	// systemd keeps a daemon's sockets during a restart.
	owners := slices.DeleteFunc(portOwners(port), func(owner string) bool { return strings.HasSuffix(owner, "(pid 1)") })
	if len(owners) == 0 && runsAs(daemon) {
		owners = otherUsersOf(listeningSockets(port), os.Geteuid())
	}
	if len(owners) == 0 || slices.ContainsFunc(owners, func(owner string) bool { return strings.HasPrefix(owner, daemon+" (") }) {
		return nil
	}
	listener, err := net.Listen("tcp", address)
	if err == nil {
		return listener.Close()
	}
	return fmt.Errorf("%s: port %s is in use by %s: stop that program, or set another port", key, port, owners[0])
}

func runsAs(name string) bool {
	account, err := user.Lookup(name)
	return err == nil && account.Uid == strconv.Itoa(os.Geteuid())
}

// otherUsersOf describes the owners of the sockets that do not belong to the user with ownUID.
func otherUsersOf(sockets map[string]string, ownUID int) (owners []string) {
	for _, uid := range sockets {
		if uid != strconv.Itoa(ownUID) {
			owners = append(owners, "a program of the user with ID "+uid)
		}
	}
	return owners
}

// listeningSockets returns the user ID of each socket that listens on a TCP port, by the socket's name in /proc/PID/fd.
func listeningSockets(port string) map[string]string {
	sockets := map[string]string{}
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
				sockets["socket:["+w[9]+"]"] = w[7]
			}
		}
		file.Close()
	}
	return sockets
}

// portOwners names the processes that listen on a TCP port, from /proc.
func portOwners(port string) (owners []string) {
	sockets := listeningSockets(port)
	if len(sockets) == 0 {
		return nil
	}
	fds, _ := filepath.Glob("/proc/[0-9]*/fd/*")
	for _, fd := range fds {
		if to, err := os.Readlink(fd); err == nil && sockets[to] != "" {
			pid := strings.Split(fd, "/")[2]
			if name, err := os.ReadFile("/proc/" + pid + "/comm"); err == nil {
				owners = append(owners, fmt.Sprintf("%s (pid %s)", strings.TrimSpace(string(name)), pid))
			}
		}
	}
	return owners
}
