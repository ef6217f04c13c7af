package preflight

import (
	"os/exec"
	"slices"
	"strings"
	"testing"
)

func TestDistributions_NamesEachLeftover(t *testing.T) {
	const cleanHost = `file() { mkdir -p "${1%/*}"; echo "$2" >"$1"; }
		wants=etc/systemd/system/multi-user.target.wants
		file $wants/noded.service; file usr/bin/tripod-kubectl; ln -s tripod-kubectl usr/bin/kubectl
		file proc/self/mounts '/dev/sdb /var/lib/kubelet ext4'; mkdir -p run/systemd/units usr/local/bin
	`
	for script, want := range map[string]string{
		"":                                  "",
		"ln -s gone $wants/kubelet.service": "",
		"file $wants/k3s.service; ln -s /dev/null etc/systemd/system/k3s.service": "",
		"ln -s ../../bin/kubectl usr/local/bin/kubectl":                           "",
		"file var/lib/etcd/member/wal":                                            "",
		"file $wants/rke2-agent.service":                                          "systemctl disable --now rke2-agent.service",
		"ln -s 1234 run/systemd/units/invocation:kubelet.service":                 "kubelet.service is running",
		"file var/lib/rancher/k3s/storage/pvc":                                    "deletes k3s's database, keys and all local-path volume data",
		"file var/lib/k0s/pki/ca.key":                                             "/var/lib/k0s",
		"file etc/kubernetes/kubelet.conf":                                        "kubeadm's keys",
		"file usr/local/bin/kubectl":                                              "rm /usr/local/bin/kubectl",
		"rm usr/bin/kubectl; file usr/bin/kubectl; file usr/bin/kubeadm":          "apt-get remove kubectl",
		"file run/k3s/containerd/io.containerd.runtime.v2.task/k8s.io/a/init.pid": "containers of another cluster",
		"file proc/self/mounts 'nas:/db /var/lib/kubelet/pods/a/volumes/db nfs'":  "would delete the volumes' data",
	} {
		d := Distributions{Root: t.TempDir()}
		cmd := exec.Command("sh", "-ec", cleanHost+script)
		cmd.Dir = d.Root
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Fatalf("%s: %v: %s", script, err, out)
		}
		got := slices.Concat(d.Units(), d.Pods(), d.Files()).Strings()
		if len(got) != min(len(want), 1) || !strings.Contains(strings.Join(got, ""), want) {
			t.Errorf("after %q: got %q, want %q", script, got, want)
		}
	}
}
