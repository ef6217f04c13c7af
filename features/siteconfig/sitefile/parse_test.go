package sitefile

import (
	"encoding/json"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/google/jsonschema-go/jsonschema"
	"golang.org/x/text/encoding/unicode"
	"pgregory.net/rapid"

	"github.com/tripod-cluster/tripod/api/siteconfig"
	"github.com/tripod-cluster/tripod/internal/host/yamlfile"
	"github.com/tripod-cluster/tripod/internal/testsupport/property"
)

func parse(dir, text string, stored siteconfig.Settings) (*Desired, error) {
	return Input{Name: "site.yaml", Dir: dir, Text: []byte(text)}.Parse("", stored)
}

// scalarLine matches a line with a known key and its whole value. The keys of the generated maps do not match.
var scalarLine = regexp.MustCompile(`^( *)([a-z]+[A-Z][A-Za-z0-9]*|bucket|enabled|profile): (\S.*)$`)

// mistaken is an export with one mistake.
type mistaken struct {
	text, key, cause string
	line             int
	// isVisibleToSchema is false for a mistake that is gone once the file is JSON, or that concerns a range or a file.
	isVisibleToSchema bool
}

func drawMistake(t *rapid.T, text []byte) mistaken {
	lines := strings.Split(string(text), "\n")
	var candidates []int
	inMap := false
	for i, line := range lines {
		inMap = line == "featureGates:" || inMap && strings.HasPrefix(line, " ")
		if scalarLine.MatchString(line) && !inMap {
			candidates = append(candidates, i)
		}
	}
	i := rapid.SampledFrom(candidates).Draw(t, "line")
	match := scalarLine.FindStringSubmatch(lines[i])
	indent, value := match[1], match[3]
	m := mistaken{line: i + 1, key: match[2], isVisibleToSchema: true}
	switch kind := rapid.SampledFrom([]string{"misspelled", "type", "empty", "repeated", "value"}).Draw(t, "kind"); {
	case kind == "misspelled":
		m.cause, m.key = "did you mean "+m.key+"?", m.key+m.key[len(m.key)-1:]
	case kind == "empty":
		value, m.cause = "", "the value is missing"
	case kind == "repeated":
		value, m.cause, m.isVisibleToSchema = value+"\n"+lines[i], fmt.Sprintf("repeated from line %d", m.line), false
		m.line++
	case kind == "value" && indent == "" && regexp.MustCompile(`^(\d+|[\dhms.]+s)$`).MatchString(value) && m.key != "backupKeep" && m.key != "backupFreezeTimeout":
		value, m.cause, m.isVisibleToSchema = "-1"+strings.TrimLeft(value[len(value)-1:], "0123456789"), "out of range", false
	case kind == "value" && (strings.HasPrefix(value, "files/") || strings.HasPrefix(value, "secrets/")):
		value, m.cause, m.isVisibleToSchema = "missing", "no such file", false
	case value == "[]":
		value, m.cause = "{a: b}", "should be a list"
	default:
		value, m.cause = "[[1]]", "[[1]]"
	}
	lines[i] = indent + m.key + ": " + value
	m.text = strings.Join(lines, "\n")
	return m
}

func TestProperty_OneMistakeGetsItsLineAndKey(t *testing.T) {
	generator, empty := sites(t), t.TempDir()
	property.Check(t, 150, func(t *rapid.T) {
		site := generator.Draw(t, "site")
		m := drawMistake(t, site.export(t).Text)
		_, err := parse(empty, m.text, site.settings)
		want := regexp.MustCompile(fmt.Sprintf(`^site.yaml:%d: (\S+\.)?%s: .*%s.*$`, m.line, m.key, regexp.QuoteMeta(m.cause)))
		if err == nil || !want.MatchString(err.Error()) {
			t.Fatalf("got %v, want only %s:\n%s", err, want, m.text)
		}
	})
}

func TestProperty_SchemaAgreesWithTheParser(t *testing.T) {
	schema, err := Schema()
	if err != nil {
		t.Fatal(err)
	}
	var printed jsonschema.Schema
	if err := json.Unmarshal([]byte(mustJSON(t, schema)), &printed); err != nil {
		t.Fatal(err)
	}
	resolved, err := printed.Resolve(&jsonschema.ResolveOptions{ValidateDefaults: true})
	if err != nil {
		t.Fatal(err)
	}
	generator, empty := sites(t), t.TempDir()
	property.Check(t, 100, func(t *rapid.T) {
		site := generator.Draw(t, "site")
		text := site.export(t).Text
		if m := drawMistake(t, text); m.isVisibleToSchema {
			text = []byte(m.text)
		}
		var value map[string]any
		if err := yamlfile.Unmarshal(text, &value); err != nil {
			t.Fatal(err)
		}
		_, parseErr := parse(empty, string(text), site.settings)
		if schemaErr := resolved.Validate(value); (parseErr == nil) != (schemaErr == nil) {
			t.Fatalf("got %v from the schema and %v from the parser, want them to agree:\n%s", schemaErr, parseErr, text)
		}
	})
}

func TestParse_ExplainsMistakes(t *testing.T) {
	for _, c := range []struct {
		text string
		want []string // the start of each line, after the file's name
	}{
		{text: "# nothing\n", want: []string{": the file has no keys"}},
		{text: secret + "\n", want: []string{":1: the file should have lines of KEY: VALUE"}},
		{text: "format: 2\nfuture: 1\n", want: []string{":1: format: this release reads the format 1"}},
		{text: "backupKeep: 3\n---\nbackupKeep: 4\n", want: []string{":2: a second YAML document"}},
		{text: "backupKeep: 3\nbackupTime: a: b\n", want: []string{":2: mapping values are not allowed"}},
		{text: "dns:\n\thosts: {}\n", want: []string{":2: found character that cannot start any token; line 2 is indented with a tab"}},
		{text: "backupKeep: 3\n# caf\xe9\n", want: []string{":2: the text is not UTF-8"}},
		{text: "b\x00a\x00:\x00", want: []string{":1: the text is not UTF-8"}},
		{text: "listenAddress: 0.0.0.0\n", want: []string{":1: listenAddress: each peer has its own value of this key: write it in the peer's controld.yaml"}},
		{text: "loadBalancerAddresses: [192.0.2.9]\n", want: []string{":1: loadBalancerAddresses: in the site file, write these addresses as addressPools"}},
		{text: "nodes:\n  maxPods: 3\n", want: []string{":2: nodes.maxPods: this is a setting of the nodes: write it below nodes.settings"}},
		{text: "nodes:\n  overrides:\n  - labels: {a: b}\n    settings:\n      maxPods: -3\n", want: []string{":5: nodes.overrides[0].settings.maxPods: "}},
		{text: "security:\n  tlsMinVersion: 1.3\n", want: []string{":2: security.tlsMinVersion: 1.3 should be text: put it in quotes"}},
		{text: "supplyKeep: 7d\n", want: []string{`:1: supplyKeep: "7d" is not a duration, because the largest unit is h: write 168h`}},
		{text: "snapshotKeep: 3\nbackupDirectory:\n  path: /mnt\n", want: []string{":2: backupDirectory.peer: "}},
		{text: "controllerQPS: -1\ncontrollerBurst: 5\n", want: []string{":1: controllerQPS: "}},
		{
			text: "snapshotKeep: 0\nbackupkeep: 3\nauditPolicy: nowhere\nelectionTimeout: 1h\nworkers: {job: many}\n",
			want: []string{":1: snapshotKeep: 0 is out of range", ":2: backupkeep: unknown key: did you mean backupKeep?", ":3: auditPolicy: ", ":4: electionTimeout: ", ":5: workers.job: "},
		},
	} {
		_, err := parse(t.TempDir(), c.text, nil)
		starts := func(line, want string) bool { return strings.HasPrefix(line, "site.yaml"+want) }
		if err == nil || !slices.EqualFunc(strings.Split(err.Error(), "\n"), c.want, starts) || strings.Contains(err.Error(), secret) {
			t.Errorf("%q: got %v, want %q", c.text, err, c.want)
		}
	}
}

func TestParse_AcceptsFilesAsEditorsSaveThem(t *testing.T) {
	const plain = "---\nbackupKeep: 3\nbackupTime: 03:30\n"
	windows := strings.ReplaceAll(plain, "\n", "\r\n")
	wide, err := unicode.UTF16(unicode.LittleEndian, unicode.UseBOM).NewEncoder().String(windows)
	if err != nil {
		t.Fatal(err)
	}
	for _, text := range []string{plain, windows, "\ufeff" + windows, wide, plain + "---\n", `{"backupKeep":3,"backupTime":"03:30"}`} {
		d, err := parse("/", text, nil)
		if err != nil || string(d.Settings["backupKeep"].Value)+string(d.Settings["backupTime"].Value) != `3"03:30"` {
			t.Errorf("%q: got %+v and %v, want both values", text, d, err)
		}
	}
}

func TestLocate_NamesTheOperatorsFile(t *testing.T) {
	dir := t.TempDir()
	writeFiles(t, dir, map[string]string{"audit/mine.yml": "kind: Wrong"})
	d, err := parse(dir, "backupKeep: 3\nauditPolicy: audit/mine.yml\nworkers: {nobody: 1}\n", nil)
	if err != nil {
		t.Fatal(err)
	}
	for message, want := range map[string]string{
		"auditPolicy files/auditPolicy.yaml: wrong kind":                               "site.yaml:2: auditPolicy audit/mine.yml: wrong kind",
		"/tmp/controld1/auditPolicy-0123abcd/files/auditPolicy.yaml: wrong kind\nmore": "site.yaml:2: audit/mine.yml: wrong kind\nmore",
		"configuration: workers: no controller nobody":                                 "site.yaml:3: configuration: workers: no controller nobody",
		"an upgrade is running":                                                        "an upgrade is running",
	} {
		if got := d.Locate(errors.New(message)).Error(); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
