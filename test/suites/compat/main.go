// Command compat records what a release offers to other programs, as text files with one feature on each line:
// the API of the public Go packages, commands and flags, configuration keys, JSON output, exit codes, HTTP routes, metric names and
// the fields of stored JSON. Its tests fail when the current source lacks a line that is recorded in testdata.
// Additions pass. The tests named TestManual_* generate the manual's command, configuration and metrics references
// from the same data.
//
//	compat SOURCE OUTPUT
//
// SOURCE is a checkout of the release, and OUTPUT is the directory to write, testdata/COMMIT. It must run as root, and
// be built from SOURCE, because it links the route table.
package main

import (
	"fmt"
	"os"
	"path/filepath"
)

// A compatibilitySurface is one kind of thing that a release offers. It is recorded in the file NAME.txt.
type compatibilitySurface struct {
	name string
	// listFeatures returns the features of a source tree. The features of the release that they will be compared with are
	// passed as well, and are nil while a release is recorded.
	listFeatures func(tree *sourceTree, released features) (features, error)
}

var surfaces = []compatibilitySurface{
	{"go-api", listGoAPIFeatures},
	{"commands", commandsAndFlags},
	{"configuration", configurationKeys},
	{"json-output", listJSONOutputFeatures},
	{"exit-codes", listExitCodeFeatures},
	{"routes", listHTTPRouteFeatures},
	{"metrics", metricNames},
	{"stored-fields", storedFields},
}

// publicPackages are the Go packages that the manual offers to other programs.
var publicPackages = []string{"etcdapi", "raftfsm", "scheduling", "store"}

func main() {
	if len(os.Args) != 3 {
		fmt.Fprintln(os.Stderr, "usage: compat SOURCE OUTPUT")
		os.Exit(2)
	}
	if err := recordReleaseFeatures(os.Args[1], os.Args[2]); err != nil {
		fmt.Fprintln(os.Stderr, "compat:", err)
		os.Exit(1)
	}
}

func recordReleaseFeatures(source, output string) error {
	scratch, err := os.MkdirTemp("", "compat")
	if err != nil {
		return err
	}
	defer os.RemoveAll(scratch)
	tree, err := loadTree(source, scratch)
	if err != nil {
		return err
	}
	if err := os.MkdirAll(output, 0o755); err != nil {
		return err
	}
	for _, s := range surfaces {
		found, err := s.listFeatures(tree, nil)
		if err != nil {
			return fmt.Errorf("list %s: %w", s.name, err)
		}
		if err := os.WriteFile(filepath.Join(output, s.name+".txt"), []byte(found.String()), 0o644); err != nil {
			return err
		}
	}
	return nil
}
