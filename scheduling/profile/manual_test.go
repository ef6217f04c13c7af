package profile

import (
	"os"
	"regexp"
	"strings"
	"testing"
)

// The examples in the manual must be valid scheduler configurations.
func TestLoad_DocumentedExamples(t *testing.T) {
	page, err := os.ReadFile("../../docs/workloads/scheduling.md")
	if err != nil {
		t.Fatal(err)
	}
	const head = "apiVersion: kubescheduler.config.k8s.io/v1\nkind: KubeSchedulerConfiguration\n"
	blocks := regexp.MustCompile("(?s)```yaml\n(.*?)```").FindAllStringSubmatch(string(page), -1)
	for _, b := range blocks {
		text := b[1]
		if !strings.HasPrefix(text, "apiVersion:") {
			text = head + text
		}
		// Load reads the CA file, which does not exist on the test machine.
		text = strings.ReplaceAll(text, "{caFile: /etc/controld/extender-ca.crt}", "{}")
		if _, err := Load([]byte(text)); err != nil {
			t.Errorf("%v\n%s", err, text)
		}
	}
	if len(blocks) < 2 {
		t.Errorf("got %d examples in docs/workloads/scheduling.md, want at least 2", len(blocks))
	}
}
