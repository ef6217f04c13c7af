package site

import (
	"errors"
	"fmt"
	"net/http"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/tripod-cluster/tripod/controlplane/peer"
	"github.com/tripod-cluster/tripod/controlplane/upgrade"
)

func (s site) firstProcess(host int) (string, error) {
	pid, err := s.Command(s.Context(), "pid", fmt.Sprint(host)).Output()
	return strings.TrimSpace(string(pid)), err
}

// stage returns within milliseconds of when a plan has come to it, as a peer sees it.
func (s site) stage(asked int, stage upgrade.Stage, role upgrade.Role) (p upgrade.Plan) {
	s.Helper()
	pid, err := s.firstProcess(asked)
	s.must(err)
	admin := peer.NewAdmin("/proc/" + pid + "/root" + peer.AdminSocket)
	for end := time.Now().Add(patience); time.Now().Before(end); time.Sleep(5 * time.Millisecond) {
		p = upgrade.Plan{}
		err := admin.Call(s.Context(), http.MethodGet, "/v1/upgrade", nil, &p)
		if h, _ := p.Current(); err == nil && p.Stage == stage && h.Role == role && (p.Runs() || stage == upgrade.Done) {
			return p
		}
		if p.Open() && !p.Runs() {
			break
		}
	}
	s.Fatalf("not in the stage %s of a %s: %+v", stage, role, p)
	return p
}

func number(host string) int { return int(host[len(host)-1] - '0') }

// armed returns what kills the leader at once: its process is looked up before.
func (s site) armed() (leader int, kill func()) {
	s.Helper()
	s.well()
	leader, err := s.Leader()
	s.must(err)
	pid, err := s.firstProcess(leader)
	s.must(err)
	socket, err := unix.Socket(unix.AF_UNIX, unix.SOCK_STREAM, 0)
	s.must(err)
	defer unix.Close(socket)
	s.must(unix.Connect(socket, &unix.SockaddrUnix{Name: "/proc/" + pid + "/root" + peer.AdminSocket}))
	who, err := unix.GetsockoptUcred(socket, unix.SOL_SOCKET, unix.SO_PEERCRED)
	s.must(err)
	return leader, func() { s.must(unix.Kill(int(who.Pid), unix.SIGKILL)) }
}

func (s site) killLeader() {
	s.Helper()
	s.await("the leader is killed", func() error {
		leader, err := s.Leader()
		if err == nil {
			_, err = s.try(leader, nil, "systemctl kill --signal=KILL controld")
		}
		return err
	})
}

// begin leaves an upgrade to the cluster: the command that began it is killed.
func (s site) begin(host int, flags string) {
	s.on(host, "setsid controld upgrade %s >/tmp/said 2>&1 & until [ -s /tmp/said ]; do sleep 0.01; done; kill -9 $!; grep looking /tmp/said; rm /tmp/said", flags)
}

// unpacking is a script that ends while dpkg writes a daemon's new program.
const unpacking = "timeout 300 sh -c 'until [ -s /usr/bin/%s.dpkg-new ]; do sleep 0.005; done'"

// killed: nobody touches the upgrade after its beginning.
func killed(s site, earlier, now string) {
	s.on(1, "controld supply remove $(controld supply | grep -o '[a-z]*_[^ ]*+\\(noded\\|controld\\)_[a-z0-9]*')")
	byHand := "apt-get update -qq; " + install + "--allow-downgrades -o Dpkg::Options::=--force-confold "
	for host := 1; host <= 4; host++ {
		s.on(host, "%s noded=%s", byHand, earlier)
		if host < 4 {
			s.on(host, "%s controld=%s kubectl=%[2]s", byHand, earlier)
			s.well()
		}
	}
	// A store whose snapshot takes long enough to be killed in.
	s.on(1, "kubectl cordon %s; for i in $(seq 60); do head -c 700000 /dev/urandom >/tmp/f; kubectl create configmap large-$i --from-file=/tmp/f; done", s.Host(3))

	s.on(4, "systemctl stop noded-upkeep.path")
	leader, kill := s.armed()
	other := leader%3 + 1
	s.begin(other, "--drain")
	s.stage(other, upgrade.Look, "")
	kill()
	// Host 4 cannot answer the look before the next kill is ready.
	leader, kill = s.armed()
	other = leader%3 + 1
	s.on(4, "systemctl start noded-upkeep.path")
	s.stage(other, upgrade.Snapshot, "")
	kill()

	p := s.stage(other, upgrade.Install, upgrade.Peer)
	if strings.HasSuffix(p.Snapshot, s.Host(leader)) {
		s.Errorf("the snapshot was over before the kill: %s", p.Snapshot)
	}
	first := number(p.Hosts[p.At].Name)
	s.on(first, unpacking+"; systemctl kill --signal=KILL controld-upkeep", "controld")
	s.stage(first, upgrade.Settle, upgrade.Peer)
	s.killLeader()

	s.stage(first, upgrade.Drain, upgrade.Node)
	s.killLeader()
	s.on(4, unpacking, "noded")
	s.fleet("kill", 4)
	s.fleet("start", 4)

	s.stage(first, upgrade.Done, "")
	s.allHave(now)
	s.await("the admin's cordon is all that is left", func() error {
		if out, err := s.try(1, nil, `kubectl get nodes -o 'jsonpath={.items[*].spec.taints[*].key} {.items[?(@.spec.unschedulable)].metadata.name}'`); out != "node.kubernetes.io/unschedulable "+s.Host(3) {
			return errors.Join(errors.New(out), err)
		}
		return nil
	})
	s.on(1, "kubectl uncordon %s; kubectl delete configmap $(seq -f large-%%g 60)", s.Host(3))
	s.serves("first")
	s.well()
}

// systemUpdates: a host of the fleet that reboots is off until it is started, which shows that the others wait.
func systemUpdates(s site) {
	s.each([]int{2, 4}, "apt-get update -qq; %s --allow-downgrades libsite=1", install)
	s.begin(1, "--system")
	for _, host := range []int{2, 4} {
		s.awaitPowerOff(host)
		s.stage(1, upgrade.Reboot, upgrade.Node)
		if host == 4 {
			s.killLeader()
		} else if v := s.on(4, "dpkg-query -W -f '${Version}' libsite"); v != "1" {
			s.Errorf("the next host has %s already", v)
		}
		s.serves("first")
		s.fleet("start", host)
	}
	if p := s.stage(1, upgrade.Done, ""); len(p.Hosts) != 2 {
		s.Errorf("%v have had a turn", p.Hosts)
	}
	s.each([]int{2, 4}, "dpkg-query -W -f '${Version}' libsite | grep -x 2")
	s.on(3, "dpkg-query -W -f '${Version}' shop | grep -x 1")
	s.well()
}

// awaitPowerOff waits for a host to reboot. A fleet host then stays off until the test starts it.
func (s site) awaitPowerOff(host int) {
	s.Helper()
	s.await(s.Host(host)+" reboots", func() error {
		if _, err := s.firstProcess(host); err == nil {
			return errors.New("the host is still running")
		}
		return nil
	})
}
