//go:build cluster

package site

import (
	"errors"
	"fmt"
	"net/http"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/features/upgrade"
	"github.com/tripod-cluster/tripod/test/harness/testbed"
)

func (s site) initPID(host int) (string, error) {
	pid, err := s.Fleet.Command(s.Context(), "pid", fmt.Sprint(host)).Output()
	return strings.TrimSpace(string(pid)), err
}

// awaitUpgradeStage polls a peer and returns within milliseconds after the upgrade reaches the stage.
func (s site) awaitUpgradeStage(asked int, stage upgrade.Stage, role upgrade.Role) (p upgrade.Plan) {
	s.Helper()
	pid, err := s.initPID(asked)
	testbed.Must(s, err)
	admin := peer.NewAdmin("/proc/" + pid + "/root" + peer.AdminSocket)
	for end := time.Now().Add(stepTimeout); time.Now().Before(end); time.Sleep(5 * time.Millisecond) {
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

func hostNumber(host string) int { return int(host[len(host)-1] - '0') }

// prepareLeaderKill looks up the leader's process in advance and returns a function that kills it without delay.
func (s site) prepareLeaderKill() (leader int, kill func()) {
	s.Helper()
	s.awaitHealthy()
	leader, err := s.Cluster().Leader()
	testbed.Must(s, err)
	pid, err := s.initPID(leader)
	testbed.Must(s, err)
	socket, err := unix.Socket(unix.AF_UNIX, unix.SOCK_STREAM, 0)
	testbed.Must(s, err)
	defer unix.Close(socket)
	testbed.Must(s, unix.Connect(socket, &unix.SockaddrUnix{Name: "/proc/" + pid + "/root" + peer.AdminSocket}))
	who, err := unix.GetsockoptUcred(socket, unix.SOL_SOCKET, unix.SO_PEERCRED)
	testbed.Must(s, err)
	return leader, func() { testbed.Must(s, unix.Kill(int(who.Pid), unix.SIGKILL)) }
}

func (s site) killLeader() {
	s.Helper()
	testbed.Await(s, "the leader is killed", func() error {
		leader, err := s.Cluster().Leader()
		if err == nil {
			_, err = s.Host(leader).Try("systemctl kill --signal=KILL controld")
		}
		return err
	})
}

// startUpgrade starts an upgrade and kills the command, so that the cluster has to continue on its own.
func (s site) startUpgrade(host int, flags string) {
	s.Host(host).Run(s, fmt.Sprintf("setsid controld upgrade %s >/tmp/said 2>&1 & until [ -s /tmp/said ]; do sleep 0.01; done; kill -9 $!; grep -e 'running the preflight check' /tmp/said; rm /tmp/said", flags))
}

// awaitUnpackScript exits while dpkg is writing a daemon's new binary.
const awaitUnpackScript = "timeout 300 sh -c 'until [ -s /usr/bin/%s.dpkg-new ]; do sleep 0.005; done'"

// upgradeWithKills kills processes and a host in each stage of an upgrade, which must finish without intervention.
func upgradeWithKills(s site, earlier, now string) {
	s.Host(1).Run(s, "controld supply remove $(controld supply | grep -o '[a-z-]*_[^ ]*+\\(noded\\|controld\\)_[a-z0-9]*')")
	byHand := "apt-get update -qq; " + aptInstallCommand + "--allow-downgrades -o Dpkg::Options::=--force-confold "
	for host := 1; host <= 4; host++ {
		s.Host(host).Run(s, fmt.Sprintf("%s noded=%s", byHand, earlier))
		if host < 4 {
			s.Host(host).Run(s, fmt.Sprintf("%s controld=%s kubectl=%[2]s", byHand, earlier))
			s.awaitHealthy()
		}
	}
	// Grow the store, so that the snapshot lasts long enough to kill the leader during it.
	s.Host(1).Run(s, fmt.Sprintf("kubectl cordon %s; for i in $(seq 60); do head -c 700000 /dev/urandom >/tmp/f; kubectl create configmap large-$i --from-file=/tmp/f; done", s.Host(3).Name()))

	s.Host(4).Run(s, "systemctl stop noded-upkeep.path")
	leader, kill := s.prepareLeaderKill()
	other := leader%3 + 1
	s.startUpgrade(other, "--drain")
	s.awaitUpgradeStage(other, upgrade.Preflight, "")
	kill()
	// Host 4 cannot complete the preflight check until the next kill is prepared.
	leader, kill = s.prepareLeaderKill()
	other = leader%3 + 1
	s.Host(4).Run(s, "systemctl start noded-upkeep.path")
	s.awaitUpgradeStage(other, upgrade.Snapshot, "")
	kill()

	p := s.awaitUpgradeStage(other, upgrade.Install, upgrade.Peer)
	if strings.HasSuffix(p.Snapshot, s.Host(leader).Name()) {
		s.Errorf("the snapshot was over before the kill: %s", p.Snapshot)
	}
	first := hostNumber(p.Hosts[p.At].Name)
	s.Host(first).Run(s, fmt.Sprintf(awaitUnpackScript+"; systemctl kill --signal=KILL controld-upkeep", "controld"))
	s.awaitUpgradeStage(first, upgrade.Settle, upgrade.Peer)
	s.killLeader()

	s.awaitUpgradeStage(first, upgrade.Drain, upgrade.Node)
	s.killLeader()
	s.Host(4).Run(s, fmt.Sprintf(awaitUnpackScript, "noded"))
	s.Host(4).Kill(s)
	s.Host(4).Start(s)

	s.awaitUpgradeStage(first, upgrade.Done, "")
	s.wantVersion(now)
	testbed.Await(s, "the admin's cordon is all that is left", func() error {
		if out, err := s.Host(1).Try(`kubectl get nodes -o 'jsonpath={.items[*].spec.taints[*].key} {.items[?(@.spec.unschedulable)].metadata.name}'`); out != "node.kubernetes.io/unschedulable "+s.Host(3).Name() {
			return errors.Join(errors.New(out), err)
		}
		return nil
	})
	s.Host(1).Run(s, fmt.Sprintf("kubectl uncordon %s; kubectl delete configmap $(seq -f large-%%g 60)", s.Host(3).Name()))
	s.awaitShopVersion("first")
	s.awaitHealthy()
}

// checkOSUpgradeWithReboots upgrades OS packages with reboots. A rebooting fleet host stays off until the test starts it, which
// shows that the other hosts wait for it.
func checkOSUpgradeWithReboots(s site) {
	s.runOnEach([]int{2, 4}, fmt.Sprintf("apt-get update -qq; %s --allow-downgrades libsite=1", aptInstallCommand))
	s.startUpgrade(1, "--system")
	for _, host := range []int{2, 4} {
		s.Host(host).AwaitOff(s)
		s.awaitUpgradeStage(1, upgrade.Reboot, upgrade.Node)
		if host == 4 {
			s.killLeader()
		} else if v := s.Host(4).Run(s, "dpkg-query -W -f '${Version}' libsite"); v != "1" {
			s.Errorf("the next host has %s already", v)
		}
		s.awaitShopVersion("first")
		s.Host(host).Start(s)
	}
	if p := s.awaitUpgradeStage(1, upgrade.Done, ""); len(p.Hosts) != 2 {
		s.Errorf("got the updated hosts %v, want two", p.Hosts)
	}
	s.runOnEach([]int{2, 4}, "dpkg-query -W -f '${Version}' libsite | grep -x 2")
	s.Host(3).Run(s, "dpkg-query -W -f '${Version}' shop | grep -x 1")
	s.awaitHealthy()
}
