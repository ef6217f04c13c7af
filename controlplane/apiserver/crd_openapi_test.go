package apiserver_test

import (
	"fmt"
	"strings"
	"testing"

	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/types"

	"github.com/tripod-cluster/tripod/internal/testsupport/poll"
)

func TestOpenAPI_FollowsACRD(t *testing.T) {
	c := start(t)
	cs := c.admin(t)
	installOpenCRD(t, c, "openapi.example.com")
	awaitText := func(path, text string) {
		t.Helper()
		poll.UntilNoError(t, within, "the document has "+text, func() error {
			paths, err := cs.Discovery().OpenAPIV3().Paths()
			if err != nil {
				return err
			}
			if paths[path] == nil {
				return fmt.Errorf("the index lacks %s", path)
			}
			document, err := paths[path].Schema(runtime.ContentTypeJSON)
			if err == nil && !strings.Contains(string(document), text) {
				return fmt.Errorf("got %d bytes without it", len(document))
			}
			return err
		})
	}
	awaitText("apis/apiextensions.k8s.io/v1", "JSONSchemaProps")
	awaitText("apis/openapi.example.com/v1", "Holds bottles.")
	requireNoError(t, cs.RESTClient().Patch(types.JSONPatchType).AbsPath("/apis/apiextensions.k8s.io/v1/customresourcedefinitions/crates.openapi.example.com").
		Body([]byte(`[{"op":"replace","path":"/spec/versions/0/schema/openAPIV3Schema/description","value":"Holds apples."}]`)).Do(testContext(t)).Error())
	awaitText("apis/openapi.example.com/v1", "Holds apples.")
}
