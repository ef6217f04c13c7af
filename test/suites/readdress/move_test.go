//go:build cluster

package readdress

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tripod-cluster/tripod/api/health"
	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/internal/testsupport/testseed"
	"github.com/tripod-cluster/tripod/test/harness/testbed"
)

const (
	complete = "The address change is complete"
	// psql reaches the database through the cluster DNS and its Service.
	psql = "timeout 20 kubectl exec db-0 -- psql -U postgres -At -h db "
)

func TestSite_MovesWithoutDataLoss(t *testing.T) {
	if !bed.Reused {
		prepareHosts(t)
	}
	if _, err := bed.Host(1).Try("test -e /root/before.db"); err != nil {
		deployWorkloads(t)
	}
	t.Run("AfterBootInAnotherSubnet", testUnplannedMove)
	if testing.Short() {
		return
	}
	t.Run("RestoreOfAnEarlierSnapshot", testRestore)
	t.Run("CancelledAfterOnePeerMoved", testCancelledMove)
	t.Run("CancelledWithoutQuorum", testCancelWithoutQuorum)
	t.Run("PlannedWithLateHosts", testPlannedMove)
	t.Run("OneRunningPeer", testOnePeer)
	t.Run("RestoreWithAnotherVirtualIP", testRestoreWithVIP)
	t.Run("RestoreThatAddsAVirtualIP", testRestoreAddsVIP)
}

func prepareHosts(t *testing.T) {
	boundPeer.Run(t, `echo "listenAddress: $ADDRESS" >>/etc/controld/controld.yaml; systemctl restart controld`)
	worker.Install(t, "noded")
	worker.Run(t, `{ cat /srv/files/noded.yaml; echo "nodeIP: $ADDRESS"; echo "address: $ADDRESS"; } >/etc/noded/noded.yaml
		cp /srv/files/postgres.tar /var/lib/noded/images/`)
	worker.Run(t, "noded join "+bed.Host(1).Run(t, "controld token --role node -o token"))
}

func deployWorkloads(t *testing.T) {
	// With an image and a package in the supply, the hosts get registry mirrors and apt sources.
	bed.Host(1).Run(t, `mkdir -p /tmp/sample/DEBIAN
		printf 'Package: sample\nVersion: 1\nArchitecture: all\nMaintainer: Test\nDescription: Sample\n' >/tmp/sample/DEBIAN/control
		dpkg-deb -b /tmp/sample
		controld supply add --unsigned /srv/images/web.tar /tmp/sample.deb
		sed "s/SUBNET/`+subnetOf(bed.Host(1))+`/; s/WORKER/`+worker.Name()+`/" /srv/files/workloads.yaml | kubectl apply -f -
		controld fencing enable`)
	bed.Host(1).Await(t, psql+"-c 'CREATE TABLE IF NOT EXISTS orders (id serial PRIMARY KEY, item text)'")
	checkSite(t)
	bed.Host(1).Run(t, "controld snapshot save /root/before.db")
}

// nextMove returns the subnet that the site is not in, and the command that moves it there.
func nextMove() (subnet, command string) {
	if subnet = otherSubnet; subnetOf(worker) == otherSubnet {
		subnet = bed.Fleet.Net
	}
	return subnet, fmt.Sprintf("controld readdress %s.0/24=%s.0/24", subnetOf(worker), subnet)
}

func testUnplannedMove(t *testing.T) {
	random := rand.New(rand.NewPCG(testseed.Get(t), 0))
	order, operator := bed.Hosts(), bed.Peers()[random.IntN(len(bed.Peers()))]
	random.Shuffle(len(order), func(i, j int) { order[i], order[j] = order[j], order[i] })
	for i, hours := range []time.Duration{5, -3, 2, -7} {
		testbed.Must(t, bed.Fleet.SetClockOffsetAtBoot(t.Context(), order[i].Number, hours*time.Hour))
	}
	checkData, clusterID, oldSubnet := writeData(t), status(t).ClusterID, subnetOf(worker)
	subnet, readdress := nextMove()
	powerOffAndShip(t, subnet)
	boot(t, order...)
	for _, h := range bed.Peers() {
		h.Await(t, "! controld status", "no longer has its address "+oldSubnet, "controld readdress")
	}

	const history = "cksum /var/lib/controld/readdress.json 2>&1 || true"
	historyBefore := operator.Run(t, history)
	operator.Run(t, "! "+strings.Replace(readdress, "="+subnet, "=203.0.113", 1), "neither its old address")
	t.Log(operator.Run(t, readdress+" --dry-run", worker.Addr(), subnet+".10", "Nothing was changed"))
	operator.Run(t, history, historyBefore)
	operator.Run(t, "! "+readdress+" --wait 1ms", "the change continues")
	t.Log(operator.Run(t, readdress, complete, "ConfigMap default/printer"))
	checkSite(t)
	checkData()
	if got := status(t).ClusterID; got != clusterID {
		t.Errorf("got the cluster ID %s, want %s", got, clusterID)
	}
	for _, h := range bed.Hosts() {
		h.Await(t, "! grep -rsF "+oldSubnet+". /etc/controld /etc/noded /etc/containerd /etc/apt /var/lib/noded/peers.json /var/lib/controld/peer.json | grep -v loadBalancerAddresses:")
	}
}

func testRestore(t *testing.T) {
	checkData := writeData(t)
	bed.Host(1).Run(t, "controld snapshot restore --yes /root/before.db")
	bed.Host(1).Await(t, "controld readdress", complete)
	checkSite(t)
	checkData()
}

func testRestoreWithVIP(t *testing.T) {
	usual, other := subnetOf(worker)+".10", subnetOf(worker)+".9"
	bed.Host(1).Run(t, "rm -f /root/vip.db; controld snapshot save /root/vip.db; controld snapshot restore --yes --vip "+other+" /root/vip.db")
	for _, h := range bed.Peers() {
		h.Await(t, "kubectl --request-timeout 5s get --raw /readyz; kubectl config view; controld status || true", "https://"+other+":6443", "virtual address "+other+" at")
	}
	bed.Host(1).Run(t, "controld readdress "+other+"="+usual, complete)
	checkSite(t)
}

func testRestoreAddsVIP(t *testing.T) {
	const (
		restore      = "rm -f /root/vip.db; controld snapshot save /root/vip.db; controld snapshot restore --yes /root/vip.db --vip "
		capabilities = "grep CapEff /proc/$(systemctl show -p MainPID --value controld)/status; controld status || true"
	)
	vip := subnetOf(worker) + ".10"
	bed.Host(1).Run(t, restore+"none")
	for _, h := range bed.Peers() {
		h.Await(t, "kubectl --request-timeout 5s get --raw /readyz && { "+capabilities+"; }", "0000000000000000")
	}
	bed.Host(1).Run(t, restore+vip)
	for _, h := range bed.Peers() {
		h.Await(t, capabilities, "0000000000003000", "virtual address "+vip+" at")
	}
	// Only the followers are left to hold the address.
	bed.Host(1).Run(t, "systemctl stop controld")
	awaitFromOutside(t, "kubectl", "--kubeconfig", bed.Kubeconfig(), "--server", "https://"+vip+":6443", "--request-timeout", "5s", "get", "nodes")
	bed.Host(1).Run(t, "systemctl start controld")
}

// moveHost gives a host its address in another subnet.
func moveHost(t *testing.T, h testbed.Host, subnet string) {
	t.Helper()
	testbed.Must(t, bed.Fleet.SetAddress(t.Context(), h.Number, strings.Replace(h.Addr(), subnetOf(h), subnet, 1)))
}

// startMove plans a move of the site, and waits until the given peers have made it.
func startMove(t *testing.T, early ...testbed.Host) (subnet string) {
	t.Helper()
	subnet, readdress := nextMove()
	bed.Host(1).Run(t, readdress, "is planned")
	bed.Host(1).Run(t, "controld status || true", "readdress (planned)")
	for _, h := range early {
		moveHost(t, h, subnet)
	}
	for _, h := range early {
		h.Await(t, "controld status || true", h.Name()+" ("+h.Addr()+")")
	}
	return subnet
}

// checkReturned waits until nothing is left of a cancelled move to a subnet.
func checkReturned(t *testing.T, subnet string) {
	t.Helper()
	bed.Host(1).Await(t, "controld readdress", "all hosts are back")
	checkSite(t)
	for _, h := range bed.Hosts() {
		h.Await(t, "! grep -rsF "+subnet+". /etc/controld /etc/noded /var/lib/controld/peer.json | grep .")
	}
}

func testCancelledMove(t *testing.T) {
	const untouched = "systemctl show -p InvocationID controld; kubectl get addresspools -o 'jsonpath={.items[*].metadata.generation}'"
	checkData, before := writeData(t), bed.Host(1).Run(t, untouched)
	subnet := startMove(t, boundPeer)
	moveHost(t, boundPeer, subnetOf(worker))
	boundPeer.Await(t, "! controld status", "controld readdress --cancel")
	t.Log(bed.Host(1).Run(t, "controld readdress --cancel", "is cancelled"))
	checkReturned(t, subnet)
	checkData()
	bed.Host(1).Run(t, untouched, before)
}

// A majority moves the load balancers, and the peer that is left behind cancels the change.
func testCancelWithoutQuorum(t *testing.T) {
	checkData := writeData(t)
	subnet := startMove(t, bed.Host(2), boundPeer)
	bed.Host(2).Await(t, "kubectl --request-timeout 5s get service web", subnet+".200")
	t.Log(bed.Host(1).Run(t, "controld readdress --cancel", "is cancelled"))
	moveHost(t, bed.Host(2), subnetOf(worker))
	moveHost(t, boundPeer, subnetOf(worker))
	checkReturned(t, subnet)
	checkData()
}

func testPlannedMove(t *testing.T) {
	checkData := writeData(t)
	subnet, readdress := nextMove()
	t.Log(bed.Host(2).Run(t, readdress, "is planned", subnet+".224/29", subnet+".226"))
	checkSite(t)
	powerOffAndShip(t, subnet)
	boot(t, boundPeer, bed.Host(1))
	bed.Host(1).Await(t, "controld readdress -o json", `"phase": "Partial"`)
	bed.Host(1).Await(t, "kubectl --request-timeout 5s get service web", subnet+".200")
	boot(t, worker, bed.Host(2))
	bed.Host(2).Await(t, "controld readdress", complete)
	checkSite(t)
	checkData()
}

// The leader loses its address without warning, and then returns to it by plan.
func testOnePeer(t *testing.T) {
	checkData, leaderName := writeData(t), status(t).Leader
	leader, found := bed.HostNamed(leaderName)
	if !found || leader == worker {
		t.Fatalf("got the leader %q, want one of the peers", leaderName)
	}
	other := bed.Host(leader.Number%len(bed.Peers()) + 1)
	const process = "systemctl show -p InvocationID controld noded"
	original, changed, otherProcess := leader.Addr(), subnetOf(leader)+".77", other.Run(t, process)

	testbed.Must(t, bed.Fleet.SetAddress(t.Context(), leader.Number, changed))
	t.Log(leader.Run(t, "controld readdress "+original+"="+changed, complete))
	checkSite(t)

	other.Run(t, "controld readdress "+changed+"="+original, "is planned")
	testbed.Must(t, bed.Fleet.SetAddress(t.Context(), leader.Number, original))
	other.Run(t, "controld readdress "+changed+"="+original, complete)
	checkSite(t)
	checkData()
	other.Run(t, process, otherProcess)
}

func status(t *testing.T) (s peer.Status) {
	t.Helper()
	testbed.Must(t, json.Unmarshal([]byte(bed.Host(1).Run(t, "controld status -o json 2>/dev/null || true")), &s))
	return s
}

// writeData commits rows. The returned function checks that the database has exactly the same rows, and that no host has
// joined again.
func writeData(t *testing.T) (check func()) {
	t.Helper()
	bed.Host(1).Run(t, psql+"-c 'INSERT INTO orders (item) SELECT md5(random()::text) FROM generate_series(1, 5000)'", "INSERT 0 5000")
	fingerprint := func() string {
		text := bed.Host(1).Run(t, psql+`-c "SELECT count(*), md5(string_agg(id || item, ',' ORDER BY id)) FROM orders"
			kubectl get nodes -o 'jsonpath={.items[*].metadata.uid}'`)
		for _, p := range status(t).Peers {
			text += " " + p.ID
		}
		return text
	}
	want := fingerprint()
	return func() {
		t.Helper()
		if got := fingerprint(); got != want {
			t.Fatalf("got the rows, Node UIDs and peer IDs\n%s\nwant\n%s", got, want)
		}
	}
}

// checkSite waits until the API, Services, load balancers and the supply work at the hosts' current addresses.
func checkSite(t *testing.T) {
	t.Helper()
	subnet := subnetOf(worker)
	var peerAddresses []string
	for _, h := range bed.Peers() {
		h.Await(t, "kubectl --request-timeout 5s --server https://$ADDRESS:6443 get --raw /readyz; kubectl config view", "https://"+subnet+".10:6443")
		peerAddresses = append(peerAddresses, h.Addr())
	}
	slices.Sort(peerAddresses)
	kubeconfig := bed.Kubeconfig() // It was copied before the first move.
	awaitFromOutside(t, "kubectl", "--kubeconfig", kubeconfig, "--server", "https://"+subnet+".10:6443", "--request-timeout", "5s", "get", "nodes")
	bed.Host(1).Await(t, `echo "[$(kubectl get endpointslice kubernetes -o 'jsonpath={.endpoints[*].addresses[0]}' | xargs -n 1 | sort | xargs)]"`, fmt.Sprint(peerAddresses))
	for _, h := range bed.Hosts() {
		bed.Host(1).Await(t, "kubectl get -o wide node "+h.Name()+"; kubectl --request-timeout 5s get --raw /api/v1/nodes/"+h.Name()+"/proxy/healthz", " Ready ", h.Addr()+" ")
		h.Await(t, "wget -qO- -t 1 -T 3 http://10.96.0.80/", "host=web-")
		h.Await(t, "cat /etc/containerd/certs.d/_default/hosts.toml", peerAddresses...)
		h.Await(t, "cat /etc/apt/tripod-supply/mirrors", peerAddresses...)
		awaitFromOutside(t, "wget", "-qO-", "-t", "1", "-T", "3", "http://"+h.Addr()+":30080/")
	}
	awaitFromOutside(t, "wget", "-qO-", "-t", "1", "-T", "3", "http://"+subnet+".200/")
	awaitFromOutside(t, "timeout", "3", "bash", "-c", ": </dev/tcp/"+subnet+".226/5432")
	bed.Host(1).Await(t, psql+"-c 'SELECT 1'")
	worker.Await(t, "noded fencing status", peerAddresses...)
	bed.Host(1).Await(t, "noded fencing status", worker.Addr()+":10261: ok")
	bed.Host(1).Await(t, "controld fencing status")
	testbed.Await(t, "the cluster is healthy", func() error {
		// The clocks stay wrong, which a peer rightly reports when it finds snapshots from its future.
		problems := slices.DeleteFunc(health.Problems(status(t).Health), func(w health.Warning) bool {
			return strings.Contains(w.Message, "the clock of this host is behind")
		})
		if len(problems) > 0 {
			return fmt.Errorf("got %+v, want no problem", problems)
		}
		return nil
	})
}
