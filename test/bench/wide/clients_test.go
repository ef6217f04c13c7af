//go:build system

package wide

import (
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"sigs.k8s.io/yaml"

	"github.com/tripod-cluster/tripod/test/harness/plane"
)

// applicationKinds has an entry for each object of the application that kubectl and Helm install.
var applicationKinds = []*kind{deployment, deployment, deployment, service, service, service, configMap, configMap, smallSecret, smallCustom, largeCustom}

// application is a set of objects with its YAML.
type application struct {
	set  string
	yaml []byte
}

func (s *side) newApplication(t *testing.T) application {
	a := application{set: s.newSet(t, slices.Compact(slices.Clone(applicationKinds))...)}
	for i, k := range applicationKinds {
		encoded, err := manifest(s.generate(k, fmt.Sprintf("%s-%d", a.set, i), a.set))
		must(t, err)
		document, err := yaml.JSONToYAML(encoded)
		must(t, err)
		a.yaml = slices.Concat(a.yaml, []byte("---\n"), document)
	}
	return a
}

// withRevision returns the YAML with another text in the specs. As in most upgrades, the Services and the Secret stay the same.
func (a application) withRevision(text string) []byte {
	return bytes.ReplaceAll(a.yaml, []byte(specStamp.text(0)), []byte(text))
}

// check fails the test unless the application's objects with a stamp have the text.
func (a application) check(t *testing.T, s *side, text string) {
	for i, k := range applicationKinds {
		stored := request{path: fmt.Sprintf("%s/%s-%d", k.collection(workNamespace), a.set, i)}
		if k.stampField != nil {
			stored.want = []string{text}
		}
		must(t, s.do(t.Context(), stored))
	}
}

// runCommand returns an error unless the command succeeds and prints the wanted text.
func runCommand(command *exec.Cmd, want string) error {
	output, err := command.CombinedOutput()
	return checkOutput(command, output, err, want)
}

func checkOutput(command *exec.Cmd, output []byte, err error, want string) error {
	if err != nil {
		return fmt.Errorf("%v: %w\n%.2000s", command.Args, err, output)
	}
	if !bytes.Contains(output, []byte(want)) {
		return fmt.Errorf("%v: got %.2000q, want output with %q", command.Args, output, want)
	}
	return nil
}

func kubectlCases() []benchCase {
	all := []benchCase{
		kubectlApply("apply", "configured"),
		kubectlApply("apply --server-side", "serverside-applied"),
		kubectlRead("get pods", pod, func(size int) string { return listedName(size - 1) }),
		kubectlRead("get databases", largeCustom, func(size int) string { return listedName(size - 1) }),
		kubectlRead("get deployment "+listedName(0)+" -o yaml", deployment, func(int) string { return marker }),
		kubectlRead("describe pod "+listedName(0), pod, func(int) string { return marker }),
		kubectlRead("explain databases.spec", largeCustom, func(int) string { return "initContainers" }),
	}
	for i := range all {
		all[i].clients = 1
	}
	return all
}

// kubectlRead runs a command in listNamespace. want returns a text of the output, for the size of the collection.
func kubectlRead(args string, k *kind, want func(size int) string) benchCase {
	return singleStep("kubectl", strings.Replace(args, listedName(0), "NAME", 1), func(t *testing.T, s *side) step {
		text := want(s.fill(t, k))
		return step{run: func(int, int64) error {
			return runCommand(s.Command(t.Context(), plane.Kubectl, strings.Fields(args+" -n "+listNamespace)...), text)
		}}
	})
}

func kubectlApply(args, want string) benchCase {
	return singleStep("kubectl", fmt.Sprintf("%s of %d objects", args, len(applicationKinds)), func(t *testing.T, s *side) step {
		a := s.newApplication(t)
		var revision string
		applyNext := func(want string) error {
			revision = specStamp.text(s.revisions.Add(1))
			command := s.Command(t.Context(), plane.Kubectl, strings.Fields(args+" -f - -n "+workNamespace)...)
			command.Stdin = bytes.NewReader(a.withRevision(revision))
			return runCommand(command, want)
		}
		must(t, applyNext(a.set))
		return step{run: func(int, int64) error { return applyNext(want) }, verify: func(int) { a.check(t, s, revision) }}
	})
}

func helmCase() benchCase {
	return benchCase{subject: "Helm", rows: []string{"install", "upgrade", "uninstall"}, clients: 1, operations: 1, setUp: func(t *testing.T, s *side) []step {
		a, chart := s.newApplication(t), t.TempDir()
		must(t, os.Mkdir(filepath.Join(chart, "templates"), 0o755))
		must(t, os.WriteFile(filepath.Join(chart, "Chart.yaml"), []byte("apiVersion: v2\nname: application\nversion: 1.0.0\n"), 0o644))
		must(t, os.WriteFile(filepath.Join(chart, "templates", "all.yaml"), a.withRevision("{{ .Values.revision }}"), 0o644))
		helm := func(want string, args ...string) func(int, int64) error {
			return func(int, int64) error {
				return runCommand(s.Command(t.Context(), plane.Helm, slices.Concat(args, []string{"-n", workNamespace})...), want)
			}
		}
		deploy := func(verb string, revision int64) step {
			text := specStamp.text(revision)
			return step{
				run:    helm(fmt.Sprintf("REVISION: %d", revision), verb, a.set, chart, "--set", "revision="+text),
				verify: func(int) { a.check(t, s, text) },
			}
		}
		return []step{deploy("install", 1), deploy("upgrade", 2), {
			run: helm("uninstalled", "uninstall", a.set),
			verify: func(int) {
				for _, k := range applicationKinds {
					s.checkCount(t, k, a.set, 0)
				}
			},
		}}
	}}
}
