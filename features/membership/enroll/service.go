package enroll

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"os/exec"
	"os/user"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/coreos/go-systemd/v22/dbus"

	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/internal/pki"
	"github.com/tripod-cluster/tripod/raftfsm"
)

const (
	unit       = "controld.service"
	daemonUser = "controld"
	vipDropIn  = "/etc/systemd/system/controld.service.d/10-vip.conf"
)

// vipGrant is what the service may do more where it holds a virtual address.
const vipGrant = `# Written by controld: the leader holds a virtual address and announces it.
[Service]
AmbientCapabilities=CAP_NET_ADMIN CAP_NET_RAW
CapabilityBoundingSet=CAP_NET_ADMIN CAP_NET_RAW
RestrictAddressFamilies=AF_PACKET
`

// own gives the state to the service's user.
func own(dir string) error {
	u, err := user.Lookup(daemonUser)
	if err != nil {
		return fmt.Errorf("the system user %s is missing (%w): install the controld package again", daemonUser, err)
	}
	uid, err := strconv.Atoi(u.Uid)
	if err != nil {
		return fmt.Errorf("user %s: %w", daemonUser, err)
	}
	gid, err := strconv.Atoi(u.Gid)
	if err != nil {
		return fmt.Errorf("user %s: %w", daemonUser, err)
	}
	return filepath.WalkDir(dir, func(p string, _ fs.DirEntry, err error) error {
		if err == nil {
			err = os.Lchown(p, uid, gid)
		}
		if err != nil {
			return fmt.Errorf("change the owner of %s to %s: %w", p, daemonUser, err)
		}
		return nil
	})
}

// systemd is the part of systemd's D-Bus API that this package uses.
type systemd interface {
	Close()
	GetUnitPropertyContext(ctx context.Context, unit, property string) (*dbus.Property, error)
	ReloadContext(ctx context.Context) error
	EnableUnitFilesContext(ctx context.Context, files []string, runtime, force bool) (bool, []dbus.EnableUnitFileChange, error)
	DisableUnitFilesContext(ctx context.Context, files []string, runtime bool) ([]dbus.DisableUnitFileChange, error)
	ResetFailedUnitContext(ctx context.Context, unit string) error
	RestartUnitContext(ctx context.Context, unit, mode string, done chan<- string) (int, error)
	StopUnitContext(ctx context.Context, unit, mode string, done chan<- string) (int, error)
}

// connectSystemd is replaced in tests.
var connectSystemd = func(ctx context.Context) (systemd, error) { return dbus.NewSystemdConnectionContext(ctx) }

// service drives the systemd unit.
type service struct {
	conn systemd
}

func openService(ctx context.Context) (*service, error) {
	c, err := connectSystemd(ctx)
	if err != nil {
		return nil, fmt.Errorf("connect to systemd: %w (controld requires a host that runs systemd)", err)
	}
	return &service{conn: c}, nil
}

func (s *service) close() { s.conn.Close() }

// active reports whether the unit runs or is starting. systemd also answers for a unit that is not installed.
func (s *service) active(ctx context.Context) (bool, error) {
	p, err := s.conn.GetUnitPropertyContext(ctx, unit, "ActiveState")
	if err != nil {
		return false, fmt.Errorf("ask systemd whether controld is running: %w: check `systemctl status controld`, and run this again", err)
	}
	v, _ := p.Value.Value().(string)
	return v == "active" || v == "activating" || v == "reloading", nil
}

// hasStopped is for callers that poll. It is false if systemd does not answer.
func (s *service) hasStopped(ctx context.Context) bool {
	active, err := s.active(ctx)
	return err == nil && !active
}

// exitedAfterRemoval reports whether controld has just exited because its cluster removed it. systemd would restart it
// forever.
func (s *service) exitedAfterRemoval(ctx context.Context) bool {
	p, err := s.conn.GetUnitPropertyContext(ctx, unit, "SubState")
	return err == nil && p.Value.Value() == "auto-restart" && strings.Contains(journal(), raftfsm.ErrRemoved.Error())
}

// grantVIP gives or takes the capabilities that a virtual address needs.
func grantVIP(on bool) error {
	if !on {
		if err := os.Remove(vipDropIn); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return fmt.Errorf("remove %s: %w", vipDropIn, err)
		}
		return nil
	}
	if err := os.MkdirAll(filepath.Dir(vipDropIn), 0o755); err != nil {
		return fmt.Errorf("make drop-in directory: %w", err)
	}
	return pki.WriteFile(vipDropIn, []byte(vipGrant), 0o644)
}

// start enables and (re)starts the unit, and waits until systemd calls it active. For a member of a cluster, that lasts
// until the peer serves, or cannot serve without help.
func (s *service) start(ctx context.Context, out io.Writer) error {
	if err := s.conn.ReloadContext(ctx); err != nil {
		return fmt.Errorf("systemctl daemon-reload: %w", err)
	}
	if _, _, err := s.conn.EnableUnitFilesContext(ctx, []string{unit}, false, false); err != nil {
		return fmt.Errorf("systemctl enable %s: %w (is the controld package installed?)", unit, err)
	}
	// Without a reload after enabling, newer versions of systemctl warn that unit files have changed on disk.
	if err := s.conn.ReloadContext(ctx); err != nil {
		return fmt.Errorf("systemctl daemon-reload: %w", err)
	}
	// A unit that failed too often would be refused; one that never ran has nothing
	// to reset, which is an error here and of no interest.
	_ = s.conn.ResetFailedUnitContext(ctx, unit)
	done := make(chan string, 1)
	if _, err := s.conn.RestartUnitContext(ctx, unit, "replace", done); err != nil {
		return fmt.Errorf("systemctl start %s: %w", unit, err)
	}
	return wait(ctx, out, "systemd to start "+unit, func(ctx context.Context) (bool, string, error) {
		select {
		case r := <-done:
			if r != "done" {
				return false, "", fmt.Errorf("%s did not start (%s):\n%s\nfix the cause, then run this again", unit, r, journal())
			}
			return true, "", nil
		default:
			return false, "", nil
		}
	})
}

// startPeer gives a new peer its admin kubeconfig and permissions, and starts it.
func (s *service) startPeer(ctx context.Context, c peer.Config, id peer.Identity, out io.Writer) error {
	if err := WriteAdminKubeconfig(c, id); err != nil {
		return err
	}
	if err := grantVIP(id.Cluster.VIP != ""); err != nil {
		return err
	}
	if err := own(c.StateDir); err != nil {
		return err
	}
	return s.start(ctx, out)
}

// again returns what ends a command that stopped the peer, if running, and failed with err: what root
// has written belongs to the service again, and the peer runs as before.
func (s *service) again(ctx context.Context, c peer.Config, running bool, out io.Writer) func(err error) error {
	return func(err error) error {
		err = errors.Join(err, own(c.StateDir))
		if !running {
			return err
		}
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), time.Minute) // the time may be over
		defer cancel()
		return errors.Join(err, s.start(ctx, out))
	}
}

// journal is the service's last words.
func journal() string {
	b, err := exec.Command("journalctl", "-u", unit, "-n", "400", "-o", "cat", "--no-pager").CombinedOutput()
	if err != nil {
		return "  see `journalctl -u controld`"
	}
	return lastWords(string(b), 12)
}

// lastWords is the end of a log, without the dump of goroutines that a killed Go
// program leaves.
func lastWords(log string, most int) string {
	var kept []string
	for _, l := range strings.Split(log, "\n") {
		said := strings.HasPrefix(l, "level=") || strings.HasPrefix(l, "controld") || strings.HasPrefix(l, "panic:") || strings.HasPrefix(l, "SIG") || strings.HasPrefix(l, "fatal error:")
		if said {
			kept = append(kept, "  "+l)
		}
	}
	return strings.Join(kept[max(0, len(kept)-most):], "\n")
}

// wait calls f until it is done or fails or ctx ends, and after 5 s says for
// what, and again each 5 s, with what f says of the present state.
func wait(ctx context.Context, out io.Writer, what string, f func(context.Context) (done bool, state string, err error)) error {
	start, said := time.Now(), time.Now()
	tick := time.NewTicker(200 * time.Millisecond)
	defer tick.Stop()
	for {
		done, state, err := f(ctx)
		if done || err != nil {
			return err
		}
		progress := ""
		if state != "" {
			progress, state = " ("+summarizeState(state)+")", " ("+state+")"
		}
		if time.Since(said) >= 5*time.Second {
			said = time.Now()
			fmt.Fprintf(out, "waiting for %s%s, %ds\n", what, progress, int(time.Since(start).Seconds()))
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
			return fmt.Errorf("gave up waiting for %s%s after %ds: see `journalctl -u controld`; this command can be run again",
				what, state, int(time.Since(start).Seconds()))
		}
	}
}

// summarizeState omits the API server's failing readiness checks from a progress line, because they fail during every
// normal start. The timeout error and `controld status` still name them.
func summarizeState(state string) string {
	if strings.HasPrefix(state, "the Kubernetes API") {
		return "the Kubernetes API is starting"
	}
	if strings.HasPrefix(state, "ask controld: ") || state == peer.ErrNotRunning.Error() { // The admin socket does not answer yet.
		return "controld is starting"
	}
	if strings.HasPrefix(state, "reach ") {
		return "the other peer has not answered yet"
	}
	return state
}

// waitReady waits until the peer on this host serves.
func waitReady(ctx context.Context, out io.Writer, svc *service) error {
	admin := peer.NewAdmin(peer.AdminSocket)
	var steppedBack time.Time
	return wait(ctx, out, "this peer to become ready", func(ctx context.Context) (bool, string, error) {
		cctx, cancel := context.WithTimeout(ctx, 3*time.Second)
		defer cancel()
		st, err := admin.Status(cctx)
		if err != nil {
			if svc.hasStopped(ctx) || svc.exitedAfterRemoval(ctx) {
				return false, "", fmt.Errorf("controld stopped:\n%s\nfix the cause, then run this again", journal())
			}
			return false, err.Error(), nil
		}
		if !st.StepsBack {
			steppedBack = time.Time{}
		} else if steppedBack.IsZero() {
			steppedBack = time.Now()
		} else if time.Since(steppedBack) > 10*time.Second { // no follower that is a moment late
			return false, "", &steppedBackError{st.Rivals}
		}
		return st.Ready, st.Waiting, nil
	})
}

// steppedBackError says that the peer on this host runs and serves nobody.
type steppedBackError struct{ rivals []peer.ConflictingCluster }

func (e *steppedBackError) Error() string {
	at := "elsewhere"
	if len(e.rivals) > 0 {
		at = "at " + e.rivals[0].Peer + " (" + e.rivals[0].Address + ")"
	}
	return "split brain: this host does not serve, because another copy of the cluster is running " + at + " and did not agree to be replaced. To abandon that cluster, run `controld follow --yes` on each of its peers; to return to it, run that command on this host"
}
