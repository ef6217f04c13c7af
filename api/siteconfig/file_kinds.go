package siteconfig

import (
	"encoding/json"
	"io/fs"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/tripod-cluster/tripod/internal/host/inputlimit"
	"github.com/tripod-cluster/tripod/internal/host/yamlfile"
)

// A file's name begins with one of these directories, so that an export keeps the credentials apart.
const (
	FilesDir   = "files"
	SecretsDir = "secrets"
)

// fileKind says how a file is named, and which further files it can name.
type fileKind struct {
	dir, extension string
	reloaded       bool
	isDirectory    bool
	credential     bool
	// isProgram marks a command, which each host must have itself.
	isProgram bool
	// fixedKey is a top-level key of a reloaded file that the API server reads only at its start.
	fixedKey string
	// references has the kinds of the files that this one names, by YAML key in lower case.
	references map[string]string
}

// fileKinds is indexed by the tag file of a configuration field, or by a reference.
var fileKinds = map[string]fileKind{
	"plain":          {dir: FilesDir, credential: true},
	"secret":         {dir: SecretsDir, credential: true, reloaded: true},
	"fixed-secret":   {dir: SecretsDir, credential: true},
	"program":        {isProgram: true},
	"scheduler":      {dir: FilesDir, extension: ".yaml", references: map[string]string{"cafile": "plain", "certfile": "plain", "keyfile": "fixed-secret"}},
	"yaml":           {dir: FilesDir, extension: ".yaml"},
	"manifests":      {dir: FilesDir, isDirectory: true},
	"authentication": {dir: FilesDir, extension: ".yaml", reloaded: true, fixedKey: "anonymous"},
	// The API server would reload this one, but a wrong one locks everybody out, so it is tried on one peer first.
	"authorization": {dir: FilesDir, extension: ".yaml", references: map[string]string{"kubeconfigfile": "kubeconfig"}},
	"admission": {dir: FilesDir, extension: ".yaml", references: map[string]string{
		"path": "plugin", "kubeconfigfile": "kubeconfig", "staticmanifestsdir": "manifests",
	}},
	"plugin": {dir: FilesDir, extension: ".yaml", references: map[string]string{"kubeconfigfile": "kubeconfig", "staticmanifestsdir": "manifests"}},
	"kubeconfig": {dir: SecretsDir, extension: ".kubeconfig", references: map[string]string{
		"certificate-authority": "plain", "client-certificate": "secret", "client-key": "secret", "tokenfile": "secret", "command": "program",
	}},
}

func isFileName(name string) bool {
	dir, rest, _ := strings.Cut(name, "/")
	return (dir == FilesDir || dir == SecretsDir) && rest != "" && fs.ValidPath(strings.TrimSuffix(name, "/"))
}

func (k fileKind) fixedPart(content []byte) string {
	var sections map[string]json.RawMessage
	if k.fixedKey == "" || yamlfile.Unmarshal(content, &sections) != nil {
		return ""
	}
	return string(sections[k.fixedKey])
}

// reference is a path in a YAML document.
type reference struct {
	kind fileKind
	path *yaml.Node
}

// rewriteReferences replaces each path that a file of this kind names. It returns content itself if no path changes, or
// if content is not YAML, which the API server's own check reports.
func (k fileKind) rewriteReferences(content []byte, rewrite func(kind fileKind, path string) (string, error)) ([]byte, error) {
	if len(k.references) == 0 {
		return content, nil
	}
	if err := inputlimit.File.CheckYAML(content); err != nil {
		return nil, err
	}
	var document yaml.Node
	if yaml.Unmarshal(content, &document) != nil {
		return content, nil //nolint:nilerr // see the comment of this method
	}
	changed := false
	for _, r := range k.findReferences(&document, nil) {
		path, err := rewrite(r.kind, r.path.Value)
		if err != nil {
			return nil, err
		}
		changed = changed || path != r.path.Value
		r.path.Value = path
	}
	if !changed {
		return content, nil
	}
	return yaml.Marshal(&document)
}

func (k fileKind) findReferences(node *yaml.Node, found []reference) []reference {
	for i, child := range node.Content {
		kind := ""
		if node.Kind == yaml.MappingNode && i%2 == 1 {
			kind = k.references[strings.ToLower(node.Content[i-1].Value)]
		}
		if kind == "" {
			found = k.findReferences(child, found)
			continue
		}
		if child.Kind == yaml.AliasNode {
			child = child.Alias
		}
		if child.ShortTag() == "!!str" && child.Value != "" && !slices.ContainsFunc(found, func(r reference) bool { return r.path == child }) {
			found = append(found, reference{kind: fileKinds[kind], path: child})
		}
	}
	return found
}
