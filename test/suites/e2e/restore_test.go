//go:build cluster

package e2e

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/tripod-cluster/tripod/api/peer"
)

// copyBetweenHosts copies a file to the same path on another host.
func copyBetweenHosts(t *testing.T, from, to int, path string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	data, err := cluster.In(ctx, from, "base64", path)
	if err != nil {
		t.Fatal(err)
	}
	c := cluster.Command(ctx, "in", fmt.Sprint(to), "sh", "-euc", `umask 077; mkdir -p "$(dirname "$1")"; base64 -d >"$1"`, "sh", path)
	c.Stdin = strings.NewReader(data)
	if out, err := c.CombinedOutput(); err != nil {
		t.Fatalf("copy %s from host %d to host %d: %v: %s", path, from, to, err, out)
	}
}

// copyPeerIdentity copies a peer's pki directory and peer.json to another host, as an operator with a backup of them
// would.
func copyPeerIdentity(t *testing.T, from, to int) {
	t.Helper()
	in(t, from, saveIdentityScript)
	copyBetweenHosts(t, from, to, "/root/identity.tar")
	in(t, to, restoreIdentityScript)
}

const (
	saveIdentityScript    = "umask 077; tar -C /var/lib/controld -cf /root/identity.tar pki peer.json"
	restoreIdentityScript = "tar -C /var/lib/controld -xf /root/identity.tar && chown -R controld: /var/lib/controld"
)

// recoveryKey creates a recovery key and saves the command's output in a file on host 1.
func recoveryKey(t *testing.T) (path string) {
	t.Helper()
	in(t, 1, "umask 077; controld recovery-key >/root/recovery.key")
	return "/root/recovery.key"
}

// TestRestore_BesideRunningCluster restores a snapshot on a spare host twice: as a test restore with --alone, and then
// without --alone but with a copy of a peer's identity. Neither may affect the original cluster, which takes writes
// throughout.
func TestRestore_BesideRunningCluster(t *testing.T) {
	reserveHost(t, spare)
	bootSpare(t)
	t.Cleanup(func() { in(t, spare, "controld reset --yes; rm -rf /var/lib/controld/snapshots") })
	ns := namespace(t)
	kubectl(t, "-n", ns, "create", "configmap", "kept", "--from-literal=k=v")
	key := recoveryKey(t)
	const file = "/root/drill.db"
	in(t, 1, "rm -f "+file+" && controld snapshot save "+file)
	copyBetweenHosts(t, 1, spare, file)
	copyBetweenHosts(t, 1, spare, key)
	before, err := status(1)
	if err != nil {
		t.Fatal(err)
	}
	w := startWriter(t, ns, "beside", "")
	w.reset()

	const localKubectl = "kubectl --kubeconfig /etc/controld/admin.kubeconfig "
	t.Log(in(t, spare, "controld snapshot restore --alone --recovery-key "+key+" --yes "+file))
	in(t, spare, localKubectl+"-n "+ns+" get configmap kept")
	if out, err := tryIn(spare, "controld token"); err == nil || !strings.Contains(err.Error(), "test restore") {
		t.Errorf("a drill lets hosts join: %v\n%s", err, out)
	}
	if out := in(t, spare, "ip -o addr show"); strings.Contains(out, cluster.VIP()+"/") {
		t.Errorf("a drill has the virtual address:\n%s", out)
	}
	w.advance(t, 20)

	in(t, spare, "controld reset --yes")
	copyPeerIdentity(t, 1, spare)
	if out, err := tryIn(spare, "controld snapshot restore --yes "+file+" 2>&1"); err == nil || !strings.Contains(err.Error()+out, "controld follow") {
		t.Errorf("a restore that reaches a living majority: %v\n%s", err, out)
	}
	w.advance(t, 20)
	out, err := tryIn(2, "controld status 2>&1 || true") // query host 2, because the restored host uses the identity of host 1
	if err != nil || !strings.Contains(out, "controld follow") || !strings.Contains(out, cluster.Addr(spare)) {
		t.Errorf("the original cluster does not report the split brain: %v\n%s", err, out)
	}
	in(t, spare, "controld reset --yes")

	gap, acked := w.finish(t)
	t.Logf("%d writes, none lost, at most %v apart", acked, gap.Round(time.Millisecond))
	whole(t)
	after, err := status(1)
	if err != nil {
		t.Fatal(err)
	}
	// The Raft term is not compared: the spare host competes for CPU, which can cause elections.
	if after.ClusterID != before.ClusterID {
		t.Errorf("cluster %s became %s", before.ClusterID, after.ClusterID)
	}
}

// wantAttachmentsInvalidated checks the output of a restore or a recovery for the notice that it prints only after it has
// marked the volume attachments of the Nodes as unverified.
func wantAttachmentsInvalidated(t *testing.T, out string) {
	t.Helper()
	t.Log(out)
	if want := "ReadWriteOnce volumes of iSCSI targets"; !strings.Contains(out, want) {
		t.Errorf("got the output above, want a notice that begins with %q", want)
	}
}

// TestRecover_PartitionedPeer runs `controld recover` on a partitioned peer and then heals the partition. No write that
// the quorum acknowledged is lost, and one command resolves the split brain.
func TestRecover_PartitionedPeer(t *testing.T) {
	whole(t)
	ns := namespace(t)
	ctx := context.Background()
	const cut = 3
	if leader(t) == cut {
		in(t, cut, "controld member step-down")
	}
	if err := cluster.Cut(ctx, cut); err != nil {
		t.Fatal(err)
	}
	healed := false
	t.Cleanup(func() {
		if !healed {
			if err := cluster.Heal(ctx, cut); err != nil {
				t.Error(err)
			}
		}
	})
	w := startWriter(t, ns, "majority", cluster.Addr(1), cluster.Addr(2))
	eventually(t, time.Minute, "the peer knows no leader", func() error {
		st, err := status(cut)
		if err == nil && st.Leader != "" {
			err = fmt.Errorf("%s leads", st.Leader)
		}
		return err
	})
	wantAttachmentsInvalidated(t, in(t, cut, "controld recover --accept-data-loss"))
	w.advance(t, 20)
	if err := cluster.Heal(ctx, cut); err != nil {
		t.Fatal(err)
	}
	healed = true
	eventually(t, time.Minute, "the recovered peer steps back", func() error {
		st, err := status(cut)
		if err == nil && (!st.StepsBack || st.Ready) {
			err = fmt.Errorf("ready %t, steps back %t", st.Ready, st.StepsBack)
		}
		return err
	})
	w.advance(t, 20)
	t.Log(in(t, cut, "controld follow --yes"))
	whole(t)
	w.advance(t, 5)
	_, acked := w.finish(t)
	t.Logf("%d writes", acked)
}

// TestRestore_AllHostsLost restores a snapshot on fresh hosts with different IPs. With a manual copy of a former peer's
// identity, kubectl works through the virtual IP. With only the recovery key, the whole cluster is restored and the
// application responds again.
func TestRestore_AllHostsLost(t *testing.T) {
	whole(t)
	ctx := context.Background()
	key := recoveryKey(t)
	const file = "/root/lost.db"
	in(t, 1, "rm -f "+file+" && controld snapshot save "+file)
	fresh := []int{hosts + 1, hosts + 2, hosts + 3}
	if err := cluster.Up(ctx, fresh[2]); err != nil {
		t.Fatal(err)
	}
	copyBetweenHosts(t, 1, fresh[0], file)
	copyBetweenHosts(t, 1, fresh[0], key)
	in(t, 1, saveIdentityScript)
	copyBetweenHosts(t, 1, fresh[0], "/root/identity.tar")
	for i := 1; i <= hosts; i++ {
		if err := cluster.Kill(ctx, i); err != nil {
			t.Fatal(err)
		}
	}
	t.Cleanup(func() { // the tests that follow have the old hosts
		for _, i := range fresh {
			if _, err := tryIn(i, "noded reset --yes; controld reset --yes; rm -rf /var/lib/controld/snapshots"); err != nil {
				t.Error(err)
			}
			if err := cluster.Stop(ctx, i); err != nil {
				t.Error(err)
			}
		}
		for i := 1; i <= hosts; i++ {
			if err := cluster.Start(ctx, i); err != nil {
				t.Error(err)
			}
		}
		whole(t)
	})
	config, err := os.ReadFile("../../fleet/noded.yaml") // the hosts' disk is this machine's, which may be fuller than a node's should be
	if err != nil {
		t.Fatal(err)
	}
	install(t, fresh...)
	runOnHosts(t, "cat >/etc/noded/noded.yaml <<'END'\n"+string(config)+"END", fresh...)

	// First restore with a copy of a former peer's identity and no recovery key.
	in(t, fresh[0], restoreIdentityScript)
	t.Log(in(t, fresh[0], "controld snapshot restore --yes "+file))
	in(t, fresh[0], "kubectl --kubeconfig /etc/controld/admin.kubeconfig get namespaces")
	kubectl(t, "get", "namespaces") // through the virtual address
	in(t, fresh[0], "controld reset --yes")

	t.Log(in(t, fresh[0], "controld snapshot restore --recovery-key "+key+" --yes "+file))
	// The pods of a deleted Node are replaced after 40 s, and the new hosts join meanwhile.
	kubectl(t, "delete", "node", cluster.Host(1), cluster.Host(2), cluster.Host(3))
	joinToken := func(role string) string {
		return strings.TrimSpace(in(t, fresh[0], "controld token -o token --role "+role))
	}
	for _, i := range fresh[1:] {
		in(t, i, "controld join "+joinToken("peer"))
	}
	runOnHosts(t, "cd /var/lib/noded/images; cp /srv/images/nginx.tar .part; mv .part nginx.tar", fresh...) // The application's image.
	for _, i := range fresh {
		in(t, i, "noded join "+joinToken("node"))
	}
	for i := 1; i <= hosts; i++ {
		in(t, fresh[0], "controld member remove "+cluster.Host(i))
	}
	eventually(t, 5*time.Minute, "the application answers on every new host", func() error {
		for _, i := range fresh {
			resp, err := web(5 * time.Second).Get("http://" + cluster.Addr(i) + ":30080/")
			if err != nil {
				return err
			}
			resp.Body.Close()
			if resp.StatusCode != 200 {
				return fmt.Errorf("host %d: %s", i, resp.Status)
			}
		}
		return nil
	})
	var st peer.Status
	if err := json.Unmarshal([]byte(in(t, fresh[0], "controld status -o json || test $? -le 2")), &st); err != nil {
		t.Fatal(err)
	}
	if len(st.Peers) != len(fresh) || st.Cluster.VIP != cluster.VIP() {
		t.Errorf("%d peers, virtual address %q", len(st.Peers), st.Cluster.VIP)
	}
}
