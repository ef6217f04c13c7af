package supportbundle

import (
	"bytes"
	"compress/gzip"
	"context"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"io"

	"github.com/tripod-cluster/tripod/features/applications"
	"github.com/tripod-cluster/tripod/features/diagnostics/redact"
)

const (
	// The record of an application is a Secret of this type. A hardened cluster keeps it under the prefix instead.
	applicationSecretType = "tripod.dev/application"
	applicationsPrefix    = "/tripod/applications/"
	maxManifestBytes      = 64 << 20
)

func addHardenedApplications(ctx context.Context, redactor *redact.Redactor, objects *ObjectReader) error {
	return objects.eachValue(ctx, applicationsPrefix, func(plain []byte) error {
		var record struct {
			Data map[string][]byte `json:"data"`
		}
		if json.Unmarshal(plain, &record) != nil {
			return errors.New("the application's record cannot be decoded")
		}
		addApplication(redactor, record.Data)
		return nil
	})
}

// addApplication adds the secret values in an application's manifests. An object that the API server refused exists
// only there, and the error can quote it. The rest of the record holds that error and the objects' kinds. Adding it
// would remove phrases such as "connection refused" from every journal.
func addApplication(redactor *redact.Redactor, record map[string][]byte) {
	for _, value := range applications.DrawnValues(record) {
		redactor.Add(value)
	}
	compressed, err := gzip.NewReader(bytes.NewReader(record["manifests"]))
	if err != nil { // Manifests that cannot be read are never sent to the API server.
		return
	}
	text, _ := io.ReadAll(io.LimitReader(compressed, maxManifestBytes))
	manifests, _ := applications.AllObjects(text)
	for _, manifest := range manifests {
		redactor.Allow(manifest.GetName())
		data, _ := manifest.Object["data"].(map[string]any)
		switch manifest.GetKind() {
		case "Secret":
			for _, value := range data {
				text := fmt.Sprint(value)
				if decoded, err := base64.StdEncoding.DecodeString(text); err == nil { // The author may have forgotten to encode it.
					text = string(decoded)
				}
				redactor.Add(text)
			}
			stringData, _ := manifest.Object["stringData"].(map[string]any)
			for _, value := range stringData {
				redactor.Add(fmt.Sprint(value))
			}
		case "ConfigMap":
			for key, value := range data {
				addConfigMapValue(redactor, key, fmt.Sprint(value))
			}
		default:
			addContainerValues(redactor, "", manifest.Object)
		}
	}
}

// addContainerValues adds the environment values and arguments at any depth below a field of a manifest. It does not
// convert the manifest to its Go type, because a value of the wrong type is a common reason for a refusal.
func addContainerValues(redactor *redact.Redactor, field string, value any) {
	switch v := value.(type) {
	case map[string]any:
		if field == "env" && v["value"] != nil {
			redactor.AddSetting(fmt.Sprint(v["name"]), fmt.Sprint(v["value"]))
		}
		for name, child := range v {
			addContainerValues(redactor, name, child)
		}
	case []any:
		var arguments []string
		for _, item := range v {
			addContainerValues(redactor, field, item)
			if field == "command" || field == "args" {
				arguments = append(arguments, fmt.Sprint(item))
			}
		}
		redactor.AddArguments(arguments)
	}
}
