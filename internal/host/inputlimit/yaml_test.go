package inputlimit

import (
	"fmt"
	"strings"
	"testing"

	"github.com/tripod-cluster/tripod/internal/testsupport/testalloc"
	"github.com/tripod-cluster/tripod/internal/testsupport/testyaml"
)

func TestCheckYAML_RefusesWithBoundedMemory(t *testing.T) {
	long := strings.Repeat("x", 200_000)
	for _, c := range []struct {
		name, text, want string
		maxMiB           uint64
	}{
		{name: "aliases", text: testyaml.Aliases(), want: testyaml.Expands, maxMiB: 8},
		{name: "aliased keys", text: "a: &a " + long + "\nb: [" + strings.Repeat("{*a : 1},", 500) + "]", want: testyaml.Expands, maxMiB: 8},
		{name: "aliased tag", text: "a: &a !" + long + " x\nb: [" + strings.Repeat("*a,", 500) + "]", want: testyaml.Expands, maxMiB: 8},
		{name: "alias cycle", text: "a: &a [*a]", want: "levels deep", maxMiB: 1},
		{name: "syntax error that only version 3 reaches", text: "{a: &a " + long + ", b: [" + strings.Repeat("*a,", 500) + "]}\n] @", want: "", maxMiB: 8},
		{name: "long tag prefix", text: "%TAG !e! !" + long + "\n---\n" + strings.Repeat("- !e!a x\n", 500), want: "%TAG", maxMiB: 1},
		{name: "tag prefix after a NEL", text: "#\u0085%TAG !e! !" + long + "\n---\n- !e!a x\n", want: "%TAG", maxMiB: 1},
		{name: "many tag directives", text: strings.Repeat("%TAG !e! !a\n", 101) + "---\n", want: "%TAG", maxMiB: 1},
		{name: "punctuation", text: "a: [" + strings.Repeat("a,", Request.Punctuation) + "]", want: "too complex", maxMiB: 1},
		{name: "largest syntax tree", text: "a: {" + strings.Repeat("a,", Request.Punctuation-2) + "}", want: "keys and values", maxMiB: 400},
		{name: "JSON values", text: "[" + strings.Repeat("{},", Request.Values) + "{}]", want: "keys and values", maxMiB: 1},
		{name: "empty documents", text: strings.Repeat("---\n", 300_000), want: "too complex", maxMiB: 1},
	} {
		t.Run(c.name, func(t *testing.T) {
			text := []byte(c.text)
			testalloc.WantRefusal(t, c.want, c.maxMiB, func() error { return Request.CheckYAML(text) })
		})
	}
}

func repeatNumbered(format string, count int) string {
	var b strings.Builder
	for i := range count {
		fmt.Fprintf(&b, format, i)
	}
	return b.String()
}

func TestCheckYAML_AcceptsWhatUsersBring(t *testing.T) {
	field := strings.Repeat("  ", 20) + "field%d: {type: string, description: " + strings.Repeat("Some words - and more. ", 5) + "}\n"
	for _, c := range []struct {
		name, text string
		limits     Limits
	}{
		{name: "CRD of 2.8 MB", limits: Request, text: "properties:\n" + repeatNumbered(field, 15_000)},
		{name: "ConfigMap with 1 MiB of CSV", limits: Request, text: "data:\n  a.csv: |\n" + strings.Repeat("    "+strings.Repeat("1,", 511)+"1\n", 1024)},
		{name: "policy with 30,000 ranges", limits: Request, text: repeatNumbered("- ipBlock: {cidr: 10.0.%d.0/24}\n", 30_000)},
		{name: "shared environment", limits: Request, text: "env: &env\n" + repeatNumbered("- {name: V%d, value: v}\n", 200) + repeatNumbered("c%d: {env: *env}\n", 100)},
		{name: "text that mentions %TAG", limits: Request, text: "script: |\n" + strings.Repeat("  echo %TAG "+strings.Repeat("x", 200)+"\n", 200)},
		{name: "kubeconfig for 2,000 clusters", limits: File, text: repeatNumbered("- {name: c%d, data: "+strings.Repeat("A", 6000)+"}\n", 2000)},
		{name: "syntax error, which the decoder reports", limits: File, text: "a: &a 1\nb: *a\n c: ["},
	} {
		if err := c.limits.CheckYAML([]byte(c.text)); err != nil {
			t.Errorf("%s: got %v, want no error", c.name, err)
		}
	}
}
