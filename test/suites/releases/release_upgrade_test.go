//go:build cluster

package releases

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/tripod-cluster/tripod/test/fleet"
	"github.com/tripod-cluster/tripod/test/harness/testbed"
)

// useTrixieSources makes this machine's apt-get see the sources of a Debian 13 machine for the rest of a script.
const useTrixieSources = `FETCH_RELEASE=trixie "$top/packaging/debian-sources" sources
echo "Dir::Etc { SourceList \"/dev/null\"; SourceParts \"$PWD/sources\"; Preferences \"/dev/null\"; PreferencesParts \"/dev/null\"; };" >apt.conf
export APT_CONFIG="$PWD/apt.conf"
`

// releaseUpgrade moves the peer from Debian 12 to 13 with the commands of the manual, while a Deployment runs.
func (s site) releaseUpgrade(t *testing.T) {
	page, err := os.ReadFile(filepath.Join(fleet.Top(), "docs/operate/os-upgrade.md"))
	testbed.Must(t, err)
	var blocks []string
	for _, m := range regexp.MustCompile("(?s)```sh\n(.*?)```").FindAllStringSubmatch(string(page), -1) {
		blocks = append(blocks, strings.ReplaceAll(m[1], "host1", s.Host(peerHost).Name()))
	}
	if len(blocks) != 8 {
		t.Fatalf("got %d command blocks in the page, want 8", len(blocks))
	}
	copyStatus, download, add, drain, addSource, upgrade, check, uncordon := blocks[0], blocks[1], blocks[2], blocks[3], blocks[4], blocks[5], blocks[6], blocks[7]

	const rolledOut = "kubectl rollout status deployment/web --timeout=5m"
	s.Host(peerHost).Run(t, "kubectl create deployment web --image=tripod.local/web:1 --replicas=2; kubectl expose deployment web --port=80 --target-port=8080; "+rolledOut)
	getPage := "wget -q -t 1 -T 10 -O /dev/null http://" + s.Host(peerHost).Run(t, "kubectl get service web -o jsonpath={.spec.clusterIP}")

	// The hosts cannot write to the stick.
	status := s.Host(peerHost).Run(t, strings.ReplaceAll(copyStatus, "/media/stick", "/tmp")+"cat /tmp/status")
	testbed.Must(t, os.WriteFile(filepath.Join(s.Files, "status"), []byte(status+"\n"), 0o644))
	s.offSite(t, useTrixieSources+download)
	t.Log(s.Host(peerHost).Run(t, add))
	if got, want := s.offered(t, peerHost), s.bundled(t, bookworm); !slices.Equal(got, want) {
		t.Fatalf("with Debian 13's base system in the supply, the Debian 12 host is offered %v, want %v", got, want)
	}

	s.Host(peerHost).Run(t, drain+rolledOut)
	const listContainers = "kubectl get pods -l app=web -o 'jsonpath={.items[*].status.containerStatuses[*].containerID}'"
	containers := s.Host(peerHost).Run(t, listContainers)
	s.Host(workerHost).Await(t, getPage)
	s.Host(peerHost).Run(t, addSource)
	s.Host(peerHost).Run(t, upgrade)
	s.Host(peerHost).Stop(t)
	s.Host(workerHost).Run(t, getPage)
	s.Host(peerHost).Start(t)
	s.Host(peerHost).Await(t, "kubectl get --raw /readyz; noded status\n"+check)
	s.Host(peerHost).Run(t, uncordon)

	if got := s.Host(peerHost).Run(t, listContainers); got != containers {
		t.Errorf("got the containers %s, want %s still running", got, containers)
	}
	if got, want := s.offered(t, peerHost), s.offered(t, workerHost); !slices.Equal(got, want) {
		t.Errorf("the upgraded host is offered %v, want the same as the other Debian 13 host: %v", got, want)
	}
	if out := s.Host(peerHost).Run(t, "apt-get --simulate full-upgrade"); !strings.Contains(out, "\n0 upgraded, 0 newly installed, 0 to remove and 0 not upgraded") {
		t.Errorf("got\n%s\nwant no pending upgrade", out)
	}
	s.Host(peerHost).Run(t, "kubectl drain "+s.Host(workerHost).Name()+"; "+rolledOut)
	s.Host(workerHost).Await(t, getPage)
	s.Host(peerHost).Await(t, "kubectl get node "+s.Host(peerHost).Name()+" -o jsonpath={.status.nodeInfo.osImage} | grep trixie")
}
