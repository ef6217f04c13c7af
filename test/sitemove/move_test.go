//go:build cluster

package sitemove

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tripod-cluster/tripod/controlplane/peer"
	"github.com/tripod-cluster/tripod/internal/health"
	"github.com/tripod-cluster/tripod/internal/poll"
	"github.com/tripod-cluster/tripod/internal/testseed"
)

const (
	complete = "The address change is complete"
	// psql reaches the database through the cluster DNS and its Service.
	psql = "timeout 20 kubectl exec db-0 -- psql -U postgres -At -h db "
)

func TestSite_MovesWithoutDataLoss(t *testing.T) {
	if os.Getenv("TRIPOD_SITE_MOVE_TEST") == "" {
		t.Skip("needs its own fleet: run `make site-move-test`")
	}
	if os.Getenv("REUSE") == "" {
		prepareHosts(t)
	}
	if _, err := host(1).check(t, "test -e /root/before.db"); err != nil {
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
}

func prepareHosts(t *testing.T) {
	must(t, site.Up(t.Context(), int(worker)))
	boundPeer.run(t, `echo "listenAddress: $ADDRESS" >>/etc/controld/controld.yaml; systemctl restart controld`)
	worker.run(t, `/srv/repo/setup; DEBIAN_FRONTEND=noninteractive apt-get install -y -qq -o Dpkg::Options::=--force-unsafe-io noded
		{ cat /srv/sitemove/noded.yaml; echo "nodeIP: $ADDRESS"; echo "address: $ADDRESS"; } >/etc/noded/noded.yaml
		cp /srv/sitemove/postgres.tar /var/lib/noded/images/`)
	worker.run(t, "noded join "+host(1).run(t, "controld token --role node -o token"))
}

func deployWorkloads(t *testing.T) {
	// With an image and a package in the supply, the hosts get registry mirrors and apt sources.
	host(1).run(t, `mkdir -p /tmp/sample/DEBIAN
		printf 'Package: sample\nVersion: 1\nArchitecture: all\nMaintainer: Test\nDescription: Sample\n' >/tmp/sample/DEBIAN/control
		dpkg-deb -b /tmp/sample
		controld supply add --unsigned /srv/images/web.tar /tmp/sample.deb
		sed "s/SUBNET/$SUBNET/; s/WORKER/`+worker.name()+`/" /srv/sitemove/workloads.yaml | kubectl apply -f -
		controld fencing enable`)
	host(1).await(t, psql+"-c 'CREATE TABLE IF NOT EXISTS orders (id serial PRIMARY KEY, item text)'")
	checkSite(t)
	host(1).run(t, "controld snapshot save /root/before.db")
}

// nextMove returns the subnet that the site is not in, and the command that moves it there.
func nextMove() (subnet, command string) {
	if subnet = otherSubnet; worker.subnet() == otherSubnet {
		subnet = site.Net
	}
	return subnet, fmt.Sprintf("controld readdress %s.0/24=%s.0/24", worker.subnet(), subnet)
}

func testUnplannedMove(t *testing.T) {
	random := rand.New(rand.NewPCG(testseed.Get(t), 0))
	order, operator := slices.Clone(allHosts), peers[random.IntN(len(peers))]
	random.Shuffle(len(order), func(i, j int) { order[i], order[j] = order[j], order[i] })
	for i, hours := range []time.Duration{5, -3, 2, -7} {
		must(t, site.SetClockOffsetAtBoot(t.Context(), int(order[i]), hours*time.Hour))
	}
	checkData, clusterID, oldSubnet := writeData(t), status(t).ClusterID, worker.subnet()
	subnet, readdress := nextMove()
	powerOffAndShip(t, subnet)
	boot(t, order...)
	for _, h := range peers {
		h.await(t, "! controld status", "no longer has its address "+oldSubnet, "controld readdress")
	}

	const history = "cksum /var/lib/controld/readdress.json || true"
	historyBefore := operator.run(t, history)
	operator.run(t, "! "+strings.Replace(readdress, "="+subnet, "=203.0.113", 1), "neither its old address")
	t.Log(operator.run(t, readdress+" --dry-run", worker.address(), subnet+".10", "Nothing was changed"))
	operator.run(t, history, historyBefore)
	operator.run(t, "! "+readdress+" --wait 1ms", "the change continues")
	t.Log(operator.run(t, readdress, complete, "ConfigMap default/printer"))
	checkSite(t)
	checkData()
	if got := status(t).ClusterID; got != clusterID {
		t.Errorf("got the cluster ID %s, want %s", got, clusterID)
	}
	for _, h := range allHosts {
		h.await(t, "! grep -rsF "+oldSubnet+". /etc/controld /etc/noded /etc/containerd /etc/apt /var/lib/noded/peers.json /var/lib/controld/peer.json | grep .")
	}
}

func testRestore(t *testing.T) {
	checkData := writeData(t)
	host(1).run(t, "controld snapshot restore --yes /root/before.db")
	host(1).await(t, "controld readdress", complete)
	checkSite(t)
	checkData()
}

func testRestoreWithVIP(t *testing.T) {
	usual, other := worker.subnet()+".10", worker.subnet()+".9"
	host(1).run(t, "rm -f /root/vip.db; controld snapshot save /root/vip.db; controld snapshot restore --yes --vip "+other+" /root/vip.db")
	for _, h := range peers {
		h.await(t, "kubectl --request-timeout 5s get --raw /readyz; kubectl config view; controld status || true", "https://"+other+":6443", "virtual address "+other+" at")
	}
	host(1).run(t, "controld readdress "+other+"="+usual, complete)
	checkSite(t)
}

// moveHost gives a running host its address in another subnet.
func moveHost(t *testing.T, h host, subnet string) {
	t.Helper()
	must(t, site.SetAddress(t.Context(), int(h), strings.Replace(h.address(), h.subnet(), subnet, 1)))
}

// startMove plans a move of the site, and waits until the given peers have made it.
func startMove(t *testing.T, early ...host) (subnet string) {
	t.Helper()
	subnet, readdress := nextMove()
	host(1).run(t, readdress, "is planned")
	host(1).run(t, "controld status || true", "is planned")
	for _, h := range early {
		moveHost(t, h, subnet)
	}
	for _, h := range early {
		h.await(t, "controld status || true", h.name()+" ("+h.address()+")")
	}
	return subnet
}

// checkReturned waits until nothing is left of a cancelled move to a subnet.
func checkReturned(t *testing.T, subnet string) {
	t.Helper()
	host(1).await(t, "controld readdress", "all hosts are back")
	checkSite(t)
	for _, h := range allHosts {
		h.await(t, "! grep -rsF "+subnet+". /etc/controld /etc/noded /var/lib/controld/peer.json | grep .")
	}
}

func testCancelledMove(t *testing.T) {
	const untouched = "systemctl show -p InvocationID controld; kubectl get addresspools -o 'jsonpath={.items[*].metadata.generation}'"
	checkData, before := writeData(t), host(1).run(t, untouched)
	subnet := startMove(t, boundPeer)
	moveHost(t, boundPeer, worker.subnet())
	boundPeer.await(t, "! controld status", "controld readdress --cancel")
	t.Log(host(1).run(t, "controld readdress --cancel", "is cancelled"))
	checkReturned(t, subnet)
	checkData()
	host(1).run(t, untouched, before)
}

// A majority moves the load balancers, and the peer that is left behind cancels the change.
func testCancelWithoutQuorum(t *testing.T) {
	checkData := writeData(t)
	subnet := startMove(t, 2, boundPeer)
	host(2).await(t, "kubectl --request-timeout 5s get service web", subnet+".200")
	t.Log(host(1).run(t, "controld readdress --cancel", "is cancelled"))
	moveHost(t, 2, worker.subnet())
	moveHost(t, boundPeer, worker.subnet())
	checkReturned(t, subnet)
	checkData()
}

func testPlannedMove(t *testing.T) {
	checkData := writeData(t)
	subnet, readdress := nextMove()
	t.Log(host(2).run(t, readdress, "is planned", subnet+".224/29", subnet+".226"))
	checkSite(t)
	powerOffAndShip(t, subnet)
	boot(t, boundPeer, 1)
	host(1).await(t, "controld readdress -o json", `"phase": "Partial"`)
	host(1).await(t, "kubectl --request-timeout 5s get service web", subnet+".200")
	boot(t, worker, 2)
	host(2).await(t, "controld readdress", complete)
	checkSite(t)
	checkData()
}

// The leader loses its address without warning, and then returns to it by plan.
func testOnePeer(t *testing.T) {
	checkData, leaderName := writeData(t), status(t).Leader
	i := slices.IndexFunc(peers, func(h host) bool { return h.name() == leaderName })
	if i < 0 {
		t.Fatalf("got the leader %q, want one of the peers", leaderName)
	}
	leader, other := peers[i], peers[(i+1)%len(peers)]
	const process = "systemctl show -p InvocationID controld noded"
	original, changed, otherProcess := leader.address(), leader.subnet()+".77", other.run(t, process)

	must(t, site.SetAddress(t.Context(), int(leader), changed))
	t.Log(leader.run(t, "controld readdress "+original+"="+changed, complete))
	checkSite(t)

	other.run(t, "controld readdress "+changed+"="+original, "is planned")
	must(t, site.SetAddress(t.Context(), int(leader), original))
	other.run(t, "controld readdress "+changed+"="+original, complete)
	checkSite(t)
	checkData()
	other.run(t, process, otherProcess)
}

func status(t *testing.T) (s peer.Status) {
	t.Helper()
	must(t, json.Unmarshal([]byte(host(1).run(t, "controld status -o json 2>/dev/null || true")), &s))
	return s
}

// writeData commits rows. The returned function checks that the database has exactly the same rows, and that no host has
// joined again.
func writeData(t *testing.T) (check func()) {
	t.Helper()
	host(1).run(t, psql+"-c 'INSERT INTO orders (item) SELECT md5(random()::text) FROM generate_series(1, 5000)'", "INSERT 0 5000")
	fingerprint := func() string {
		text := host(1).run(t, psql+`-c "SELECT count(*), md5(string_agg(id || item, ',' ORDER BY id)) FROM orders"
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
	subnet := worker.subnet()
	var peerAddresses []string
	for _, h := range peers {
		h.await(t, "kubectl --request-timeout 5s --server https://$ADDRESS:6443 get --raw /readyz; kubectl config view", "https://"+subnet+".10:6443")
		peerAddresses = append(peerAddresses, h.address())
	}
	slices.Sort(peerAddresses)
	kubeconfig := filepath.Join(os.Getenv("TRIPOD_STATE"), "kubeconfig") // It was copied before the first move.
	awaitFromOutside(t, "kubectl", "--kubeconfig", kubeconfig, "--server", "https://"+subnet+".10:6443", "--request-timeout", "5s", "get", "nodes")
	host(1).await(t, `echo "[$(kubectl get endpointslice kubernetes -o 'jsonpath={.endpoints[*].addresses[0]}' | xargs -n 1 | sort | xargs)]"`, fmt.Sprint(peerAddresses))
	for _, h := range allHosts {
		host(1).await(t, "kubectl get -o wide node "+h.name()+"; kubectl --request-timeout 5s get --raw /api/v1/nodes/"+h.name()+"/proxy/healthz", " Ready ", h.address()+" ")
		h.await(t, "wget -qO- -t 1 -T 3 http://10.96.0.80/", "host=web-")
		h.await(t, "cat /etc/containerd/certs.d/_default/hosts.toml", peerAddresses...)
		h.await(t, "cat /etc/apt/tripod-supply/mirrors", peerAddresses...)
		awaitFromOutside(t, "wget", "-qO-", "-t", "1", "-T", "3", "http://"+h.address()+":30080/")
	}
	awaitFromOutside(t, "wget", "-qO-", "-t", "1", "-T", "3", "http://"+subnet+".200/")
	awaitFromOutside(t, "timeout", "3", "bash", "-c", ": </dev/tcp/"+subnet+".226/5432")
	host(1).await(t, psql+"-c 'SELECT 1'")
	worker.await(t, "noded fencing status", peerAddresses...)
	host(1).await(t, "noded fencing status", worker.address()+":10261: ok")
	host(1).await(t, "controld fencing status")
	poll.UntilNoError(t, waitLimit, "the cluster is healthy", func() error {
		// The clocks stay wrong, which a peer rightly reports when it finds snapshots from its future.
		problems := slices.DeleteFunc(health.Problems(status(t).Health), func(w health.Warning) bool {
			return strings.Contains(w.Message, "the clock of this host is behind")
		})
		if len(problems) > 0 {
			return fmt.Errorf("got %+v, want no problem", problems)
		}
		return nil
	}, poll.Every(2*time.Second))
}
