package config

import (
	"errors"
	"strings"
	"testing"
)

// Each error names the key, the value and the fix.
func TestParse_ErrorMessages(t *testing.T) {
	for text, want := range map[string][]string{
		"labels: {node-role.kubernetes.io/db: ''}":              {"labels", "kubectl label node NODE node-role.kubernetes.io/db="},
		"nodeName: n7\nlabels: {node-role.kubernetes.io/x: z}":  {"kubectl label node n7 node-role.kubernetes.io/x=z"},
		"labels: {a.node-restriction.kubernetes.io/zone: x}":    {"a.node-restriction.kubernetes.io/zone=x"},
		"labels: {k8s.io/mine: x}":                              {"k8s.io/mine=x"},
		"taints: ['a=b:NoSchedule', 'a=c:NoSchedule']":          {"taints", "a:NoSchedule", "twice"},
		"labels: {rack: 3}":                                     {"labels.rack: 3 should be text: put it in quotes"},
		"labels: {rack: yes, row: 4}":                           {"labels.rack: true", "labels.row: 4"},
		"labels: [a]":                                           {`labels: ["a"] should be a section`},
		"clusterDNS: 10.96.0.10":                                {`clusterDNS: "10.96.0.10" should be a list`},
		"taints: [{key: a}]":                                    {`taints[0]: {"key":"a"} should be text, KEY=VALUE:EFFECT`},
		"port: '10250'":                                         {`port: "10250" should be a whole number`},
		"maxPods: 1.5":                                          {"maxPods: 1.5 should be a whole number"},
		"containerLogMaxSize: 10m":                              {"containerLogMaxSize", "such as 10Mi"},
		"containerLogMaxFiles: 1":                               {"containerLogMaxFiles", "2 or more"},
		"endedContainerLogMaxAge: 7d":                           {"endedContainerLogMaxAge", "such as 168h"},
		"endedContainerLogMaxSize: 500m":                        {"endedContainerLogMaxSize", "from 1Mi"},
		"containerLogSyslog: logs:514":                          {"containerLogSyslog", "tcp://HOST"},
		"containerLogSyslogCA: /etc/ca.pem":                     {"containerLogSyslogCA", "not a path"},
		"podPidsLimit: 1":                                       {"podPidsLimit: 1 is too few", "10 or more"},
		"proxy: ipvs":                                           {`proxy: "ipvs" should be a section`, "with the keys "},
		"proxy: {masqueradeAll: 'no'}":                          {`proxy.masqueradeAll: "no" should be true or false`},
		"capacity: {cpu: [2]}":                                  {"capacity.cpu: [2] should be a quantity"},
		"storage: {pools: [{name: 3}]}":                         {"storage.pools[0].name: 3 should be text"},
		"storage: {pools: {name: a}}":                           {`storage.pools: {"name":"a"} should be a list`},
		"ipvs":                                                  {`the file: "ipvs" should be a section`},
		"port: 1\n---\nmaxPods: 3":                              {"second YAML document"},
		"{port: 10251}\nmaxPods: 3":                             {"follows the end of the YAML document"},
		"stateDir: data/noded":                                  {`stateDir: "data/noded" is not an absolute path`},
		"stateDir: ''":                                          {`stateDir: "" is not an absolute path`},
		"imagesDir: images":                                     {`imagesDir: "images" is not an absolute path`},
		"criEndpoint: unix://run/containerd.sock":               {`criEndpoint: "unix://run/containerd.sock" is not the absolute path`},
		"criEndpoint: run/containerd.sock":                      {`criEndpoint: "run/containerd.sock" is not the absolute path`},
		"network: {cniConfDir: net.d, cniBinDirs: [/a, cni/b]}": {`network.cniConfDir: "net.d" is`, `network.cniBinDirs: "cni/b" is`},
	} {
		c, err := Parse([]byte(text))
		if err = errors.Join(err, c.Doubts); err == nil {
			t.Errorf("%q was accepted, want an error", text)
			continue
		}
		for _, w := range want {
			if !strings.Contains(err.Error(), w) {
				t.Errorf("%q: %v\ndoes not say %q", text, err, w)
			}
		}
		if strings.Contains(err.Error(), "unmarshal") || strings.Contains(err.Error(), "Go ") {
			t.Errorf("the error for %q exposes Go internals: %v", text, err)
		}
	}
}

// Files that the first release accepted are still accepted.
func TestParse_AcceptsFirstReleaseFiles(t *testing.T) {
	for _, text := range []string{
		"", "# nothing\n", "---\nport: 10251\n", "---\nport: 10251\n...\n", "port: 10251\n---\n# no more\n", "port: 10251\r\nlabels:\r\n  rack: r1\r\n",
		"\ufeffport: 10251\n", "port:\nlabels:\nnetwork:\nclusterDNS:\nstateDir:\n", "imagesDir: ''\ncriEndpoint: ''\nnetwork: {cniConfDir: ''}",
		"criEndpoint: /run/containerd/containerd.sock", "capacity: {cpu: 2, memory: 4Gi}", "taints: ['a=b:NoSchedule', 'a=b:NoExecute', 'c:NoSchedule']",
		"labels: {topology.kubernetes.io/zone: a, node.kubernetes.io/instance-type: big, kubernetes.io/hostname: h, x.kubelet.kubernetes.io/y: z, example.com/role: db, kubernetes.io.example.com/a: b}",
	} {
		if c, err := Parse([]byte(text)); err != nil || c.Doubts != nil {
			t.Errorf("%q: %v, %v", text, err, c.Doubts)
		}
	}
}

// Settings that had no effect in the first release cause warnings, not errors.
func TestParse_WarningsAreNotFatal(t *testing.T) {
	c, err := Parse([]byte(`labels: {node-role.kubernetes.io/db: '', rack: r1}
taints: ['a=b:NoSchedule', 'a=c:NoSchedule', 'a=b:NoExecute']
stateDir: srv/noded
imagesDir: images
network: {cniConfDir: net.d, cniBinDirs: [/a, cni/b]}
---
maxPods: 3
`))
	if err != nil || c.Doubts == nil {
		t.Fatalf("%v, doubts %v", err, c.Doubts)
	}
	want := Default()
	want.Labels, want.Taints = map[string]string{"rack": "r1"}, []string{"a=b:NoSchedule", "a=b:NoExecute"}
	want.StateDir, want.ImagesDir, want.Network.CNIConfDir, want.Network.CNIBinDirs = "/srv/noded", "/images", "/net.d", []string{"/a", "/cni/b"}
	if d := Changed(want, c); len(d) > 0 {
		t.Errorf("keys %v have unexpected values: %+v", d, c)
	}
}
