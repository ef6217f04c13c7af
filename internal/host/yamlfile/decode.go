package yamlfile

import (
	"sigs.k8s.io/yaml"

	"github.com/tripod-cluster/tripod/internal/host/inputlimit"
)

// Unmarshal decodes the first YAML document into v by its JSON tags, within the limits for a file.
func Unmarshal(text []byte, v any) error {
	if err := inputlimit.File.CheckYAML(text); err != nil {
		return err
	}
	return yaml.Unmarshal(text, v)
}

// UnmarshalStrict is like Unmarshal, but refuses unknown and repeated keys.
func UnmarshalStrict(text []byte, v any) error {
	if err := inputlimit.File.CheckYAML(text); err != nil {
		return err
	}
	return yaml.UnmarshalStrict(text, v)
}

// ToJSON converts the first YAML document, within the limits for a file.
func ToJSON(text []byte) ([]byte, error) {
	if err := inputlimit.File.CheckYAML(text); err != nil {
		return nil, err
	}
	return yaml.YAMLToJSON(text)
}
