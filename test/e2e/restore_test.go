package e2e

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/tripod-cluster/tripod/controlplane/peer"
)

// hand copies a file of one host to another one.
func hand(t *testing.T, from, to int, path string) {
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

// identity gives a host what identifies a peer of the cluster, as an operator with copies
// of pki and peer.json would.
func identity(t *testing.T, from, to int) {
	t.Helper()
	in(t, from, identityCopy)
	hand(t, from, to, "/root/identity.tar")
	in(t, to, identityBack)
}

const (
	identityCopy = "umask 077; tar -C /var/lib/controld -cf /root/identity.tar pki peer.json"
	identityBack = "tar -C /var/lib/controld -xf /root/identity.tar && chown -R controld: /var/lib/controld"
)

// recoveryKey makes a new one and leaves it, as it was printed, in a file of host 1.
func recoveryKey(t *testing.T) (path string) {
	t.Helper()
	in(t, 1, "umask 077; controld recovery-key >/root/recovery.key")
	return "/root/recovery.key"
}

// TestDrillBesideALivingCluster: a snapshot is restored on a spare host, for a drill and then
// by somebody who forgot --alone and has copies of a peer's identity. Production, under
// writes all the while, does not notice either.
func TestDrillBesideALivingCluster(t *testing.T) {
	reserveHost(t, spare)
	bootSpare(t)
	t.Cleanup(func() { in(t, spare, "controld reset --yes; rm -rf /var/lib/controld/snapshots") })
	ns := namespace(t)
	kubectl(t, "-n", ns, "create", "configmap", "kept", "--from-literal=k=v")
	key := recoveryKey(t)
	const file = "/root/drill.db"
	in(t, 1, "rm -f "+file+" && controld snapshot save "+file)
	hand(t, 1, spare, file)
	hand(t, 1, spare, key)
	before, err := status(1)
	if err != nil {
		t.Fatal(err)
	}
	w := startWriter(t, ns, "beside", "")
	w.reset()

	const there = "kubectl --kubeconfig /etc/controld/admin.kubeconfig "
	t.Log(in(t, spare, "controld snapshot restore --alone --recovery-key "+key+" --yes "+file))
	in(t, spare, there+"-n "+ns+" get configmap kept")
	if out, err := tryIn(spare, "controld token"); err == nil || !strings.Contains(err.Error(), "drill") {
		t.Errorf("a drill lets hosts join: %v\n%s", err, out)
	}
	if out := in(t, spare, "ip -o addr show"); strings.Contains(out, cluster.VIP()+"/") {
		t.Errorf("a drill has the virtual address:\n%s", out)
	}
	w.advance(t, 20)

	in(t, spare, "controld reset --yes")
	identity(t, 1, spare)
	if out, err := tryIn(spare, "controld snapshot restore --yes "+file+" 2>&1"); err == nil || !strings.Contains(err.Error()+out, "controld follow") {
		t.Errorf("a restore that reaches a living majority: %v\n%s", err, out)
	}
	w.advance(t, 20)
	out, err := tryIn(2, "controld status 2>&1 || true") // host 1 is who the other one says it is
	if err != nil || !strings.Contains(out, "controld follow") || !strings.Contains(out, cluster.Addr(spare)) {
		t.Errorf("production does not say who claims its place: %v\n%s", err, out)
	}
	in(t, spare, "controld reset --yes")

	gap, acked := w.finish(t)
	t.Logf("%d writes, none lost, at most %v apart", acked, gap.Round(time.Millisecond))
	whole(t)
	after, err := status(1)
	if err != nil {
		t.Fatal(err)
	}
	// Terms may pass for want of processors, which the spare host takes as well.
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

// TestRecoverOnAPeerThatWasCutOff: controld recover on a peer whose cable was pulled, then
// the cable back. Nothing that the majority acknowledged is gone, and one command ends it.
func TestRecoverOnAPeerThatWasCutOff(t *testing.T) {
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

// TestEveryHostIsLost: bare hosts with other addresses and one snapshot. With a former peer's
// identity put back by hand kubectl works through the virtual address; with the recovery key
// alone the whole cluster comes back, and the application answers again.
func TestEveryHostIsLost(t *testing.T) {
	whole(t)
	ctx := context.Background()
	key := recoveryKey(t)
	const file = "/root/lost.db"
	in(t, 1, "rm -f "+file+" && controld snapshot save "+file)
	fresh := []int{hosts + 1, hosts + 2, hosts + 3}
	if err := cluster.Up(ctx, fresh[2]); err != nil {
		t.Fatal(err)
	}
	hand(t, 1, fresh[0], file)
	hand(t, 1, fresh[0], key)
	in(t, 1, identityCopy)
	hand(t, 1, fresh[0], "/root/identity.tar")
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
	config, err := os.ReadFile("../fleet/noded.yaml") // the hosts' disk is this machine's, which may be fuller than a node's should be
	if err != nil {
		t.Fatal(err)
	}
	install(t, fresh...)
	onHosts(t, "cat >/etc/noded/noded.yaml <<'END'\n"+string(config)+"END", fresh...)

	// With copies of a former peer's identity, as before there were recovery keys.
	in(t, fresh[0], identityBack)
	t.Log(in(t, fresh[0], "controld snapshot restore --yes "+file))
	in(t, fresh[0], "kubectl --kubeconfig /etc/controld/admin.kubeconfig get namespaces")
	kubectl(t, "get", "namespaces") // through the virtual address
	in(t, fresh[0], "controld reset --yes")

	t.Log(in(t, fresh[0], "controld snapshot restore --recovery-key "+key+" --yes "+file))
	// The pods of a deleted Node are replaced after 40 s, and the new hosts join meanwhile.
	kubectl(t, "delete", "node", cluster.Host(1), cluster.Host(2), cluster.Host(3))
	line := func(role string) string {
		return strings.TrimSpace(in(t, fresh[0], "controld token -o token --role "+role))
	}
	for _, i := range fresh[1:] {
		in(t, i, "controld join "+line("peer"))
	}
	onHosts(t, "cd /var/lib/noded/images; cp /srv/images/nginx.tar .part; mv .part nginx.tar", fresh...) // The application's image.
	for _, i := range fresh {
		in(t, i, "noded join "+line("node"))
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
