//go:build cluster

package siteconfig

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/tripod-cluster/tripod/test/harness/cephsite"
	"github.com/tripod-cluster/tripod/test/harness/testbed"
)

// exportScript prints the site file and the files that it names.
const exportScript = "rm -rf /root/export; controld config export --dir /root/export >&2; cd /root/export; find . -type f | sort | xargs tail -n +1"

// TestCopy sets a site up with commands, and a second one on new hosts from its export.
func TestCopy(t *testing.T) {
	var login *issuer
	var export, archive string
	spec := testbed.Spec{Name: "siteconfig-original", Peers: 3, BeforeBoot: cephsite.BuildBundle, WaitLimit: 8 * time.Minute}
	if !t.Run("original", func(t *testing.T) {
		bed := testbed.New(t, spec)
		login = newIssuer(t, bed)
		setUpWithCommands(t, bed, login)
		export, archive = bed.Host(2).Run(t, exportScript), bed.Host(2).Run(t, "tar -C /root -c export | base64")
		t.Log(bed.Host(2).Await(t, "controld config diff /root/export/site.yaml; cat /root/export/site.yaml", "monitors", "enabled: true", "stub.example", "bucket: site"))
	}) {
		return
	}
	spec.Name, spec.Peers, spec.Spare = "siteconfig-copy", 0, 3
	bed := testbed.New(t, spec)
	login.serve(t, bed)
	first := bed.Host(1)
	for _, h := range bed.Hosts() { // These steps stand for the hosts' memory and disks.
		h.ConfigureNode(t)
		h.Run(t, "sed -i 's/memory: 2Gi/memory: "+cephsite.Memory+"/' /etc/noded/noded.yaml")
		testbed.Must(t, cephsite.CreateDisk(h, "first"))
	}
	testbed.Must(t, os.WriteFile(filepath.Join(bed.Files, "export"), []byte(archive+"\n"), 0o600))
	first.Run(t, "mkdir /root/git; base64 -d /srv/files/export | tar -C /root/git -x; controld init --from /root/git/export/site.yaml")
	first.Await(t, "controld status || true", "waits for")
	t.Log(first.Run(t, "controld config diff /root/git/export/site.yaml || echo exit $?", "exit 2"))
	for _, h := range bed.Hosts() {
		if h != first {
			h.JoinPeer(t, first)
		}
		h.Run(t, "noded join "+first.Run(t, "controld token --role node -o token"))
	}
	first.Await(t, "controld config diff /root/git/export/site.yaml")
	if got := bed.Host(3).Run(t, exportScript); got != export {
		t.Errorf("got the export\n%s\nwant\n%s", got, export)
	}
	first.Run(t, "controld config apply --yes -o json /root/git/export/site.yaml", `"changed": false`)
	for _, h := range bed.Hosts() {
		login.awaitLogin(t, h, "site:")
	}
	first.Run(t, cephsite.AdaptScript)
	first.Await(t, "controld storage; ceph osd stat", "HEALTH_OK", "3 osds: 3 up")
	first.Await(t, "controld fencing status", "enabled")
}

func setUpWithCommands(t *testing.T, bed *testbed.Testbed, login *issuer) {
	t.Helper()
	h := bed.Host(1)
	testbed.Must(t, cephsite.Enable(bed))
	h.Run(t, `controld dns host set files.example 192.0.2.7; controld dns stub set stub.example $NET.53; controld fencing enable --yes`)
	h.WriteFile(t, "/etc/controld/authentication.yaml", login.configuration("site:"))
	h.Run(t, "cd /etc/controld; chmod 644 authentication.yaml; echo access >access; echo secret >secret; chown controld access secret; chmod 600 access secret; "+
		edit("authenticationConfig", "/etc/controld/authentication.yaml")+edit("backupInterval", "12h")+
		edit("backupS3", fmt.Sprintf("{endpoint: 'https://%s:9', bucket: site, accessKeyFile: /etc/controld/access, secretKeyFile: /etc/controld/secret}", bed.Cluster().Gateway()))+
		"systemctl reload controld")
	for _, peer := range bed.Peers() {
		login.awaitLogin(t, peer, "site:")
	}
	bed.AwaitHealthy(t)
}
