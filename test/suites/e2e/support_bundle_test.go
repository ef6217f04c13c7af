//go:build cluster

package e2e

import (
	"archive/tar"
	"compress/gzip"
	"crypto/rand"
	"encoding/base64"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"net/url"
	"os"
	"strings"
	"testing"
	"time"
)

// bundleFiles holds the contents of a support bundle by path.
type bundleFiles map[string]string

// collectBundle runs `controld support-bundle` on a host. The command's own output is stored as "output".
func collectBundle(t *testing.T, host, wantExitCode int) bundleFiles {
	t.Helper()
	directory := strings.TrimSpace(in(t, host, "mktemp -d"))
	defer in(t, host, "rm -r "+directory)
	script := fmt.Sprintf("code=0; controld support-bundle %s/b.tar.gz 2>&1 || code=$?; [ $code = %d ]", directory, wantExitCode)
	files := bundleFiles{"output": in(t, host, script)}
	if got := strings.TrimSpace(in(t, host, "find "+directory+" -type f -printf '%f %m '")); got != "b.tar.gz 600" {
		t.Errorf("got the files and modes %q, want only the bundle, with mode 600", got)
	}
	unpacked, err := gzip.NewReader(base64.NewDecoder(base64.StdEncoding, strings.NewReader(in(t, host, "base64 "+directory+"/b.tar.gz"))))
	if err != nil {
		t.Fatal(err)
	}
	for archive := tar.NewReader(unpacked); ; {
		header, err := archive.Next()
		if errors.Is(err, io.EOF) {
			t.Logf("index.txt:\n%s", files["index.txt"])
			return files
		}
		content, readErr := io.ReadAll(archive)
		if err := errors.Join(err, readErr); err != nil {
			t.Fatal(err)
		}
		_, path, _ := strings.Cut(header.Name, "/")
		files[path] = string(content)
	}
}

func (b bundleFiles) expect(t *testing.T, path, want string) {
	t.Helper()
	if !strings.Contains(b[path], want) {
		t.Errorf("%s: got %d bytes that start with %.300q, want %q in them", path, len(b[path]), b[path], want)
	}
}

func (b bundleFiles) expectAllHosts(t *testing.T) {
	t.Helper()
	for i := 1; i <= hosts; i++ {
		b.expect(t, "output", cluster.Host(i)+": collected")
		b.expect(t, "objects/nodes.jsonl", cluster.Addr(i))
		b.expect(t, "report.html", cluster.Host(i))
		for path, want := range map[string]string{
			"controld/config.yaml": "apiPort", "noded/config.yaml": "maxPods", "noded/status.json": cluster.Host(i),
			"journal/controld.log": "level=INFO", "journal/noded.log": "level=INFO", "journal/containerd.log": "level=info",
			"network/addresses.txt": cluster.Addr(i), "network/nftables.txt": "chain ",
		} {
			b.expect(t, "hosts/"+cluster.Host(i)+"/"+path, want)
		}
	}
}

// plantedValues holds secret values by the place where they were planted.
type plantedValues map[string]string

// generate returns the random value of a place. No pattern matches it, so it is redacted only if its place is known.
func (p plantedValues) generate(place string) string {
	if p[place] == "" {
		p[place] = strings.ToLower(rand.Text()[:18])
	}
	return p[place]
}

func encodedForms(value string) []string {
	return []string{
		value, url.QueryEscape(value), hex.EncodeToString([]byte(value)),
		base64.StdEncoding.EncodeToString([]byte(value)), base64.StdEncoding.EncodeToString([]byte("user:" + value)),
	}
}

func (p plantedValues) expectNoneIn(t *testing.T, files bundleFiles) {
	t.Helper()
	for place, value := range p {
		for _, form := range encodedForms(value) {
			for path, content := range files {
				if at := strings.Index(content, form); at >= 0 {
					t.Errorf("%s: got the value from %s after %q, want it removed", path, place, content[max(0, at-120):at])
				}
			}
		}
	}
}

// leakMessage returns a message with all forms of the values, and the message that must remain of it.
func (p plantedValues) leakMessage(places ...string) (message, remainder string) {
	label := "leak " + rand.Text()[:8] + " "
	message = label
	for _, place := range places {
		message += strings.Join(encodedForms(p[place]), " ") + " "
	}
	return message, label + "[REDACTED]"
}

// logAsNoded adds a message to the journal of noded.service. journalctl accepts OBJECT_SYSTEMD_UNIT from root.
func logAsNoded(t *testing.T, host int, message string) {
	t.Helper()
	in(t, host, "logger --journald <<'EOF'\nOBJECT_SYSTEMD_UNIT=noded.service\nMESSAGE="+message+"\nEOF\njournalctl --sync")
}

// plantedWorkload has a probe, a hook and a termination message that print secrets. The probe also prints its value in
// uppercase, which no search for known values finds.
const plantedWorkload = `
apiVersion: v1
kind: Secret
metadata: {name: planted}
stringData: {value: "$secret", special: "$special", address: "postgres://app:$url@db/shop"}
---
apiVersion: v1
kind: ConfigMap
metadata: {name: planted}
data: {value: "$configmap", app.conf: "mode = fast\npassword = $configfile\n"}
---
apiVersion: v1
kind: Pod
metadata: {name: planted, annotations: {note: "$annotation"}}
spec:
  terminationGracePeriodSeconds: 1
  initContainers:
  - {name: init, image: "tripod.local/client:1", command: [sh, -c, "echo $termination | tee /dev/termination-log"]}
  containers:
  - name: probed
    image: tripod.local/client:1
    command: [sh, -c, "sleep 3600"]
    args: ["$argument", "--licence=$flag"]
    env:
    - {name: PLAIN, value: "$environment"}
    - {name: REFERENCED, valueFrom: {secretKeyRef: {name: planted, key: value}}}
    readinessProbe: {exec: {command: [sh, -c, "env | grep REFERENCED; env | tr a-z A-Z; exit 1"]}, periodSeconds: 5}
  - name: hooked
    image: tripod.local/client:1
    command: [sleep, "3600"]
    lifecycle: {postStart: {exec: {command: [sh, -c, "echo $hook; exit 1"]}}}
`

func TestSupportBundle_HasNoPlantedSecret(t *testing.T) {
	parallel(t)
	ns := namespace(t)
	planted := plantedValues{"special": "p&ss/w rd+" + rand.Text()[:4]}
	eventually(t, time.Minute, "the workload is created", func() error {
		_, err := tryApply(ns, os.Expand(plantedWorkload, planted.generate))
		return err
	})
	planted["probe output"] = strings.ToUpper(planted["secret"])
	plantCredentials(t, ns, planted)

	inStore := []string{"secret", "special", "url", "configmap", "configfile", "argument", "flag", "environment", "node token", "peer token"}
	message, inEvent := planted.leakMessage(inStore...)
	apply(t, ns, fmt.Sprintf(`{"apiVersion": "v1", "kind": "Event", "metadata": {"name": "leak"}, "type": "Warning", "reason": "Evicted",
		"involvedObject": {"kind": "Pod", "namespace": %q, "name": "planted"}, "lastTimestamp": %q, "message": %q}`, ns, time.Now().UTC().Format(time.RFC3339), message))
	message, inReport := planted.leakMessage("secret", "environment", "argument") // The timeline records the reason of a disruption.
	kubectl(t, "-n", ns, "patch", "pod", "planted", "--subresource", "status", "-p", fmt.Sprintf(`{"status": {"conditions": [{"type": "DisruptionTarget",
		"status": "True", "lastTransitionTime": %q, "reason": %[2]q, "message": %[2]q}]}}`, time.Now().UTC().Format(time.RFC3339), message))
	message, inJournal := planted.leakMessage(append(inStore, "host configuration")...)
	logAsNoded(t, 2, message+planted["ServiceAccount token"]+" "+planted["CA key"])
	eventually(t, 3*time.Minute, "the probe and the hook leak their values into Events", func() error {
		events, err := tryKubectl("-n", ns, "get", "events", "-o", "json")
		if err == nil && (!strings.Contains(events, planted["probe output"]) || !strings.Contains(events, planted["hook"])) {
			err = errors.New("the Events lack at least one of the values")
		}
		return err
	})

	files := collectBundle(t, 1, 0)
	planted.expectNoneIn(t, files)
	files.expectAllHosts(t)
	files.expect(t, "hosts/"+cluster.Host(2)+"/journal/noded.log", inJournal)
	files.expect(t, "objects/events.jsonl", inEvent)
	files.expect(t, "report.html", inReport)
	files.expect(t, "objects/events.jsonl", "Readiness probe failed: [REDACTED]")
	files.expect(t, "objects/pods-not-ready.jsonl", `{"name":"PLAIN"}`)
	files.expect(t, "objects/secrets.jsonl", ns)
	if strings.Contains(files["index.txt"], "missing    objects/") {
		t.Error("got missing object summaries in the index, want none")
	}
}

// plantCredentials creates tokens, puts credentials in the configuration of host 2, and records a line of the CA's key.
func plantCredentials(t *testing.T, ns string, planted plantedValues) {
	t.Helper()
	for _, role := range []string{"node", "peer"} {
		planted[role+" token"] = strings.Split(in(t, 1, "controld token --ttl 10m -o token --role "+role), ".")[3]
	}
	planted["ServiceAccount token"] = strings.TrimSpace(kubectl(t, "-n", ns, "create", "token", "default"))
	planted["CA key"] = strings.TrimSpace(in(t, 1, "sed -n 3p /var/lib/controld/pki/ca.key"))
	const configs, aptAuth = "/etc/noded/noded.yaml /etc/controld/controld.yaml", "/etc/apt/auth.conf.d/planted.conf"
	comment := planted.generate("comment")
	t.Cleanup(func() { in(t, 2, "rm -f "+aptAuth+"; sed -i /"+comment+"/d "+configs) })
	in(t, 2, "echo '# "+comment+"' | tee -a "+configs+"; echo machine mirror.invalid login site password "+planted.generate("host configuration")+" >"+aptAuth)
}

func TestSupportBundle_HostDoesNotRespond(t *testing.T) {
	whole(t)
	if err := cluster.Cut(t.Context(), 3); err != nil {
		t.Fatal(err)
	}
	defer func() {
		if err := cluster.Heal(t.Context(), 3); err != nil {
			t.Error(err)
		}
		whole(t)
	}()
	files := collectBundle(t, 1, 2)
	files.expect(t, "index.txt", "missing    hosts/"+cluster.Host(3)+": as a node, the host did not respond")
	files.expect(t, "hosts/"+cluster.Host(2)+"/journal/noded.log", "level=INFO")
}

func TestSupportBundle_WithoutQuorum(t *testing.T) {
	enter(t, stageBeforeOutage)
	ns, planted := namespace(t), plantedValues{}
	kubectl(t, "-n", ns, "create", "secret", "generic", "planted", "--from-literal", "value="+planted.generate("secret"))
	for i := 1; i <= hosts; i++ { // A linearizable read shows that this peer has the Secret.
		if err := client(t, cluster.Addr(i)).CoreV1().RESTClient().Get().Namespace(ns).Resource("secrets").Name("planted").Do(t.Context()).Error(); err != nil {
			t.Fatal(err)
		}
	}
	message, remainder := planted.leakMessage("secret")
	logAsNoded(t, 3, message)
	check := func(host int, origin string) {
		files := collectBundle(t, host, 0)
		planted.expectNoneIn(t, files)
		files.expectAllHosts(t)
		files.expect(t, "index.txt", origin)
		files.expect(t, "objects/secrets.jsonl", ns)
		files.expect(t, "hosts/"+cluster.Host(3)+"/journal/noded.log", remainder)
		files.expect(t, "hosts/"+cluster.Host(3)+"/controld/status.txt", "not running")
	}
	enterOutageStage(t, stageNoQuorum)
	check(1, "from the running controld")
	enter(t, stageNoPeers)
	check(2, "from the Raft log")
}
