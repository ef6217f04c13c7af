package peer

import (
	"errors"
	"fmt"
	"io/fs"
	"net/netip"
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"strings"
	"testing"
	"time"
)

// load reads a configuration file of the given text.
func load(t *testing.T, text string) (Config, error) {
	t.Helper()
	p := filepath.Join(t.TempDir(), "controld.yaml")
	if err := os.WriteFile(p, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return LoadConfig(p)
}

// ofHost is Default with what depends on the host.
func ofHost(t *testing.T) Config {
	t.Helper()
	h, err := os.Hostname()
	if err != nil {
		t.Fatal(err)
	}
	c := Default()
	c.Name = strings.ToLower(h)
	return c
}

// A key in the packaged file follows the # at once, a comment after a space.
var commentedKey = regexp.MustCompile(`(?m)^#([a-zA-Z0-9]+):`)

// TestPackagedFileHasEveryDefault: the file of the package changes nothing as it
// is, nor with every key uncommented, and it has every key.
func TestPackagedFileHasEveryDefault(t *testing.T) {
	b, err := os.ReadFile("../../packaging/deb/controld.yaml")
	if err != nil {
		t.Fatal(err)
	}
	packaged := string(b)
	for name, text := range map[string]string{"as installed": packaged, "uncommented": commentedKey.ReplaceAllString(packaged, "$1:"), "empty": ""} {
		c, err := load(t, text)
		if err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		dropEmpty(&c)
		if want := ofHost(t); !reflect.DeepEqual(c, want) {
			t.Errorf("%s:\ngot  %+v\nwant %+v", name, c, want)
		}
	}
	var keys []string
	for _, m := range commentedKey.FindAllStringSubmatch(packaged, -1) {
		keys = append(keys, m[1])
	}
	var fields []string
	for _, field := range reflect.VisibleFields(reflect.TypeFor[Config]()) {
		if key, _, _ := strings.Cut(field.Tag.Get("json"), ","); !field.Anonymous {
			fields = append(fields, key)
		}
	}
	if !reflect.DeepEqual(keys, fields) {
		t.Errorf("keys in the file: %v\nkeys there are:   %v", keys, fields)
	}
}

// dropEmpty makes empty lists and maps none, which says as much.
func dropEmpty(c *Config) {
	v := reflect.ValueOf(c).Elem()
	for _, field := range reflect.VisibleFields(v.Type()) {
		f := v.FieldByIndex(field.Index)
		if k := f.Kind(); (k == reflect.Map || k == reflect.Slice) && f.Len() == 0 {
			f.SetZero()
		}
	}
}

func TestMissingFileIsTheDefaults(t *testing.T) {
	c, err := LoadConfig(filepath.Join(t.TempDir(), "none.yaml"))
	if err != nil || !reflect.DeepEqual(c, ofHost(t)) {
		t.Errorf("%+v, %v", c, err)
	}
	if _, err := LoadConfig(t.TempDir()); err == nil || !strings.Contains(err.Error(), "read configuration") {
		t.Errorf("a file that cannot be read: %v", err)
	}
}

func TestFileIsReadOverTheDefaults(t *testing.T) {
	c, err := load(t, "name: p1\nadvertiseAddress: 192.0.2.7\napiPort: 7443\nauditLog: none\nnodeMonitorGracePeriod: 5s\npodEvictionWait: 0s\nworkers: {deployment: 7}\nlogLevel: debug\n")
	if err != nil {
		t.Fatal(err)
	}
	want := Default()
	want.Name, want.AdvertiseAddress, want.APIPort, want.AuditLog, want.LogLevel = "p1", "192.0.2.7", 7443, "none", "debug"
	want.NodeMonitorGracePeriod, want.PodEvictionWait, want.Workers = Duration(5*time.Second), 0, map[string]int{"deployment": 7}
	if !reflect.DeepEqual(c, want) {
		t.Errorf("got  %+v\nwant %+v", c, want)
	}
}

// TestMistakesAreNamed: an error names the file, the key and what is wrong with it.
func TestMistakesAreNamed(t *testing.T) {
	for text, want := range map[string]string{
		"controllerQPS: -1":                  "controllerQPS: -1 is out of range",
		"controllerBurst: 5":                 "controllerBurst: 5 means nothing without controllerQPS",
		"apiPrt: 6443":                       "apiPrt: unknown key: did you mean apiPort?",
		"apiPort: 1\napiPort: 2":             `"apiPort" already`,
		"apiPort: many":                      "apiPort",
		"name: Host_1":                       `name: "Host_1" is not a DNS name`,
		"advertiseAddress: here":             `advertiseAddress: "here" is not an IP address`,
		"listenAddress: all":                 `listenAddress: "all" is not an IP address`,
		"apiPort: 0":                         "apiPort: 0 is not a port",
		"etcdPort: 65536":                    "etcdPort: 65536 is not a port",
		"peerPort: -1":                       "peerPort: -1 is not a port",
		"peerPort: 6443":                     "peerPort: port 6443 is apiPort already",
		"nodeMonitorGracePeriod: 40":         "40 is not a duration (write 40s, 5m or 24h)",
		"backupInterval: 1d":                 `: backupInterval: "1d" is not a duration, because the largest unit is h: write 24h`,
		"supplyKeep: 2 weeks":                "write 336h",
		"electionTimeout: 100ms":             "electionTimeout: 100ms is out of range (750ms to 5s)",
		"electionTimeout: 5":                 ": electionTimeout: ",
		"electionTimeout: 1m":                "electionTimeout: 1m0s is out of range",
		"nodeMonitorGracePeriod: 1s":         "nodeMonitorGracePeriod: 1s is out of range (2s to 1h)",
		"nodeMonitorGracePeriod: 2h":         "nodeMonitorGracePeriod: 2h0m0s is out of range",
		"podEvictionWait: -1s":               "podEvictionWait: -1s is out of range (0s to 24h)",
		"podEvictionWait: 25h":               "podEvictionWait: 25h0m0s is out of range",
		"encryptionConfig: keys.yaml":        `encryptionConfig: "keys.yaml" is not an absolute path`,
		"auditWebhook: ./hook":               `auditWebhook: "./hook" is not an absolute path`,
		"featureGates: {X: maybe}":           "featureGates",
		"runtimeConfig: [api/all]":           "runtimeConfig",
		"maxRequestsInFlight: 0":             "maxRequestsInFlight: 0 is out of range (1 to 100000)",
		"maxMutatingRequestsInFlight: -1":    "maxMutatingRequestsInFlight: -1 is out of range",
		"logLevel: loud":                     `logLevel: "loud" is none of debug, info, warn, error`,
		"snapshotInterval: 30s":              "snapshotInterval: 30s is out of range (1m to 744h",
		"snapshotKeep: 0":                    "snapshotKeep: 0 is out of range (1 to 10000)",
		"snapshotDirectory: snapshots":       `snapshotDirectory: "snapshots" is not an absolute path`,
		"snapshotS3: {bucket: b}":            `snapshotS3.endpoint: "" is not of the form`,
		"snapshotSSH: {address: h}":          "snapshotSSH.user: a value is required",
		"workers: {deployment: 0}":           "workers.deployment: 0 is out of range (1 to 1000)",
		"workers: {deployment: 1001}":        "workers.deployment: 1001 is out of range",
		"workers: [deployment]":              "workers",
		"this is not: a: configuration file": "yaml",
	} {
		_, err := load(t, text)
		if err == nil || !strings.Contains(err.Error(), want) || !strings.Contains(err.Error(), "controld.yaml") {
			t.Errorf("%q: got %v, want %q and the file's name", text, err, want)
		}
	}
}

func TestASecretInTheWrongPlaceIsNotRepeated(t *testing.T) {
	for text, key := range map[string]string{
		`snapshotS3: {bucket: b, endpoint: "https://id:hush@s3.example"}`:                "endpoint",
		`snapshotS3: {bucket: b, endpoint: "https://id:hush/more@s3.example"}`:           "endpoint",
		`snapshotS3: {bucket: b, endpoint: "https://s3.example/b?X-Amz-Signature=hush"}`: "endpoint",
		`snapshotSSH: {address: h, user: u, directory: /d, hostKey: "PRIVATE KEY hush"}`: "hostKey",
	} {
		if _, err := load(t, text); err == nil || !strings.Contains(err.Error(), key) || strings.Contains(err.Error(), "hush") {
			t.Errorf("%s: %v", text, err)
		}
	}
}

// TestClusterNetworksAreChecked: what `controld init` is told must not contradict itself.
func TestClusterNetworksAreChecked(t *testing.T) {
	host := netip.MustParseAddr("192.0.2.7")
	with := func(change func(*Cluster)) Cluster {
		c := DefaultCluster()
		change(&c)
		return c
	}
	for name, x := range map[string]struct {
		c    Cluster
		peer netip.Addr
		want string
	}{
		"defaults":             {DefaultCluster(), host, ""},
		"virtual address":      {with(func(c *Cluster) { c.VIP = "192.0.2.8" }), host, ""},
		"no service network":   {with(func(c *Cluster) { c.ServiceCIDR = "10.96.0.0" }), host, "service CIDR"},
		"no pod network":       {with(func(c *Cluster) { c.ClusterCIDR = "pods" }), host, "cluster CIDR"},
		"another family":       {DefaultCluster(), netip.MustParseAddr("2001:db8::7"), "over IPv4"},
		"node ports":           {with(func(c *Cluster) { c.NodePortRange = "many" }), host, "node ports"},
		"node ports reversed":  {with(func(c *Cluster) { c.NodePortRange = "32767-30000" }), host, "node ports"},
		"vip is no address":    {with(func(c *Cluster) { c.VIP = "vip" }), host, "vip"},
		"vip is the host's":    {with(func(c *Cluster) { c.VIP = "192.0.2.7" }), host, "must be a free address"},
		"vip among the pods":   {with(func(c *Cluster) { c.VIP = "10.244.0.9" }), host, "the vip, 10.244.0.9, lies inside"},
		"host among Services'": {DefaultCluster(), netip.MustParseAddr("10.96.3.4"), "--service-cidr"},
	} {
		err := x.c.Validate(x.peer)
		if x.want == "" && err != nil || x.want != "" && (err == nil || !strings.Contains(err.Error(), x.want)) {
			t.Errorf("%s: got %v, want %q", name, err, x.want)
		}
	}
	if ip, err := with(func(c *Cluster) { c.ServiceCIDR = "10.96.7.0/24" }).FirstServiceIP(); err != nil || ip.String() != "10.96.7.1" {
		t.Errorf("first Service address: %v, %v", ip, err)
	}
}

// Keys are taken in any case, so that what is one key in two cases is given twice. Names in maps are others in another case.
func TestAKeyIsGivenOnce(t *testing.T) {
	for text, want := range map[string]string{
		"loglevel: debug":                                                   "",
		"logLevel: info\nloglevel: debug":                                   "logLevel and loglevel are the same key",
		"snapshots3: {bucket: a, BUCKET: b}":                                "snapshots3.BUCKET and snapshots3.bucket are the same key",
		"featureGates: {APIServerTracing: true}\nworkers: {job: 2, Job: 3}": "",
	} {
		if _, err := load(t, text); (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), want) {
			t.Errorf("%q: %v, want %q", text, err, want)
		}
	}
	if c, err := load(t, "loglevel: debug"); err != nil || c.LogLevel != "debug" {
		t.Errorf("%q, %v", c.LogLevel, err)
	}
}

func TestAFileThatTheDaemonMayNotOpenHasANextStep(t *testing.T) {
	for _, c := range []struct {
		op, path, want string
	}{
		{"open", "/var/lib/controld/pki/ca.key", "chown -R controld: /var/lib/controld`"},
		{"open", "/var/lib/controld2/x", "chown controld: /var/lib/controld2/x`"},
		{"open", "/etc/controld/controld.yaml", "chown controld: /etc/controld/controld.yaml`"},
		{"mkdir", "/srv/audit", "install -d -o controld -g controld /srv/audit`"},
	} {
		err := fmt.Errorf("run: %w", &fs.PathError{Op: c.op, Path: c.path, Err: fs.ErrPermission})
		if got := WithOwnershipHint(err, DefaultStateDir); !strings.Contains(got.Error(), c.want) || !errors.Is(got, fs.ErrPermission) {
			t.Errorf("%v: want %s", got, c.want)
		}
	}
	if other := errors.New("port 6443 is in use"); WithOwnershipHint(other, DefaultStateDir) != other || WithOwnershipHint(nil, DefaultStateDir) != nil {
		t.Error("another error is changed")
	}
}

func TestLoadConfig_ExplainsTypesAndWhitespace(t *testing.T) {
	for text, want := range map[string]string{
		"apiPort: '6443'":                  `apiPort: "6443" should be a whole number`,
		"controllerQPS: fast":              "should be a number",
		"loadBalancerAddresses: 192.0.2.1": "should be a list",
		"logLevel:\u00a0info":              "line 1 has a non-breaking space",
		"workers:\n\tjob: 1":               "line 2 is indented with a tab",
	} {
		if _, err := load(t, text); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: got %v, want %q", text, err, want)
		}
	}
}
