package sitefile

import (
	"fmt"
	"regexp"

	"go.yaml.in/yaml/v3"

	"github.com/tripod-cluster/tripod/internal/host/inputlimit"
	"github.com/tripod-cluster/tripod/internal/host/textfile"
	"github.com/tripod-cluster/tripod/internal/host/yamlfile"
)

var leadingZero = regexp.MustCompile(`^[-+]?0_*[0-9]`)

// checkNumbers refuses a number with a leading zero, because YAML reads 010 as 8.
func (in Input) checkNumbers() (mistakes yamlfile.Mistakes) {
	var visit func(node *yaml.Node, key, section string)
	visit = func(node *yaml.Node, key, section string) {
		if node.Kind == yaml.ScalarNode && (node.ShortTag() == "!!int" || node.ShortTag() == "!!float") && leadingZero.MatchString(node.Value) {
			message := key + ": a number with a leading zero may be read as octal: remove the zero, or put text in quotes"
			mistakes = append(mistakes, yamlfile.Mistake{File: in.Name, Line: node.Line, Section: section, Message: message})
		}
		for i, child := range node.Content {
			switch {
			case node.Kind == yaml.DocumentNode:
				visit(child, key, section)
			case node.Kind == yaml.SequenceNode:
				visit(child, fmt.Sprintf("%s[%d]", key, i), section)
			case i%2 == 1 && key == "":
				visit(child, node.Content[i-1].Value, node.Content[i-1].Value)
			case i%2 == 1:
				visit(child, key+"."+node.Content[i-1].Value, section)
			}
		}
	}
	text := textfile.Normalize(in.Text)
	if err := inputlimit.File.CheckYAML(text); err != nil {
		return yamlfile.Mistakes{{File: in.Name, Message: err.Error()}}
	}
	var root yaml.Node
	if err := yaml.Unmarshal(text, &root); err != nil {
		return yamlfile.Mistakes{{File: in.Name, Message: err.Error()}}
	}
	visit(&root, "", "")
	return mistakes
}
