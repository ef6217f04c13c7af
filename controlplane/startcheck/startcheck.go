// Package startcheck predicts whether the host gives controld's service the files and addresses in its configuration.
package startcheck

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"os/exec"
	"os/user"
	"path/filepath"
	"runtime"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/api/preflight"
)

// ServiceGroups returns the groups that a drop-in gives to controld's service.
func ServiceGroups() []string {
	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
	defer cancel()
	// Without systemd there are no such groups.
	out, _ := exec.CommandContext(ctx, "systemctl", "show", "--value", "--property=SupplementaryGroups", "controld.service").Output()
	return strings.Fields(string(out))
}

// AsUser calls check with a user's file permissions, which goroutines that check starts do not inherit. It keeps the
// caller's permissions if the caller is not root, or if the user does not exist.
func AsUser(name string, check func() error, extraGroups ...string) error {
	account, err := user.Lookup(name)
	if err != nil || os.Geteuid() != 0 {
		return check()
	}
	result := make(chan error)
	go func() {
		runtime.LockOSThread() // The thread stays locked, so no other goroutine gets its credentials.
		if err := setThreadCredentials(account, extraGroups); err != nil {
			result <- fmt.Errorf("check the files as the user %s: %w", name, err)
			return
		}
		result <- check()
	}()
	return <-result
}

func setThreadCredentials(account *user.User, extraGroups []string) error {
	groups, err := account.GroupIds()
	if err != nil {
		return err
	}
	for _, nameOrID := range extraGroups {
		if group, err := user.LookupGroup(nameOrID); err == nil {
			nameOrID = group.Gid
		}
		groups = append(groups, nameOrID)
	}
	var ids []int
	for _, text := range append([]string{account.Uid, account.Gid}, groups...) {
		id, err := strconv.Atoi(text)
		if err != nil {
			return err
		}
		ids = append(ids, id)
	}
	return errors.Join(unix.Setgroups(ids[1:]), unix.Setfsgid(ids[1]), unix.Setfsuid(ids[0]))
}

// ListenAddresses rejects an address to which the host cannot bind.
func ListenAddresses(cfg peer.Config) error {
	return errors.Join(checkBind("listenAddress", cfg.ListenAddress), checkBind("etcdListenAddress", cfg.EtcdListenAddress))
}

func checkBind(key, address string) error {
	ip := net.ParseIP(address)
	if !ip.IsGlobalUnicast() {
		return nil
	}
	listener, err := net.ListenTCP("tcp", &net.TCPAddr{IP: ip})
	if err != nil {
		return fmt.Errorf("%s: %w: set one of this host's addresses, or remove the key", key, err)
	}
	return listener.Close()
}

// AuditLog rejects an audit log that could not be written or created. It creates nothing.
func AuditLog(cfg peer.Config) error {
	if cfg.AuditLog == "" || cfg.AuditLog == "none" || cfg.AuditLog == "-" || cfg.AuditLog == peer.Default().AuditLog {
		return nil
	}
	path := filepath.Join("/", cfg.AuditLog) // systemd starts controld in /.
	if info, err := os.Stat(path); err == nil && info.IsDir() {
		return fmt.Errorf("auditLog: %s is a directory: name a file in it", path)
	}
	for ; ; path = filepath.Dir(path) {
		switch err := unix.Faccessat(unix.AT_FDCWD, path, unix.W_OK, unix.AT_EACCESS); {
		case err == nil:
			return nil
		case !errors.Is(err, fs.ErrNotExist):
			return fmt.Errorf("auditLog: cannot write to %s (%w): use a directory that belongs to the user controld, and list it in the service's ReadWritePaths", path, err)
		}
	}
}

// Ports rejects ports that another program holds. It skips a host that is not a peer, because the file may be meant for
// another host.
func Ports(cfg peer.Config) (err error) {
	if _, unreadable := peer.ReadIdentity(cfg.StateDir); unreadable == nil {
		err = errors.Join(checkPort("apiPort", cfg.ListenAddress, cfg.APIPort), checkPort("peerPort", cfg.PeerAddress(), cfg.PeerPort))
		if !cfg.EtcdDisabled() {
			err = errors.Join(err, checkPort("etcdPort", cfg.EtcdAddress(), cfg.EtcdPort))
		}
	}
	return err
}

func checkPort(key, host string, port int) error {
	return preflight.PortConflict("controld", key, net.JoinHostPort(host, strconv.Itoa(port)))
}
