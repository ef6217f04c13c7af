package static

import (
	"strings"
	"testing"

	v1 "k8s.io/api/core/v1"
)

func TestParse_AppArmorAnnotation(t *testing.T) {
	for value, want := range map[string]v1.AppArmorProfileType{
		"localhost/web":   v1.AppArmorProfileTypeLocalhost,
		"runtime/default": v1.AppArmorProfileTypeRuntimeDefault,
		"unconfined":      v1.AppArmorProfileTypeUnconfined,
	} {
		p := parseOne(t, strings.Replace(webManifest, "  name: web\n", "  name: web\n  annotations: {container.apparmor.security.beta.kubernetes.io/c: "+value+"}\n", 1))
		sc := p.Spec.Containers[0].SecurityContext
		if sc == nil || sc.AppArmorProfile == nil || sc.AppArmorProfile.Type != want {
			t.Errorf("%s: got the security context %v, want a profile of the type %s", value, sc, want)
		} else if want == v1.AppArmorProfileTypeLocalhost && *sc.AppArmorProfile.LocalhostProfile != "web" {
			t.Errorf("got the profile %q, want web", *sc.AppArmorProfile.LocalhostProfile)
		}
	}
}
