package imagearchive

import (
	"slices"
	"strings"
	"testing"
)

func TestParse_ReadsAndValidatesImageNames(t *testing.T) {
	const ref, name = `"org.opencontainers.image.ref.name":`, `"io.containerd.image.name":`
	const web = "docker.io/library/web:1"
	index := func(annotations ...string) []byte {
		return []byte(`{"manifests":[{"annotations":{` + strings.Join(annotations, `}},{"annotations":{`) + `}}]}`)
	}
	for desc, tc := range map[string]struct {
		index, manifest []byte
		policy          SingleWordPolicy
		want            []Name
		wantErr         string
	}{
		"docker save":            {manifest: []byte(`[{},{"RepoTags":["web:1","r.example/a:2"]}]`), want: []Name{{web, web}, {"r.example/a:2", "r.example/a:2"}}},
		"index takes precedence": {index: index(ref + `"web:1"`), manifest: []byte(`[{"RepoTags":["other:1"]}]`), want: []Name{{"web:1", web}}},
		"containerd name first":  {index: index(ref + `"other:1",` + name + `"web:1"`), want: []Name{{"web:1", web}}},
		"invalid single word":    {policy: NormalizeSingleWords, index: index(name+`"MyApp"`, ref+`"web:1"`), wantErr: `"MyApp"`},
		"short containerd name":  {policy: NormalizeSingleWords, index: index(name + `"web"`), want: []Name{{"web", "docker.io/library/web:latest"}}},
		"bare tags are skipped":  {index: index("", ref+`"latest"`, ref+`"a@b"`, name+`"RC1"`, ref+`"web:1"`), want: []Name{{"web:1", web}}},
		"only a bare tag":        {index: index(ref + `"latest"`), wantErr: `only the tag "latest"`},
		"invalid reference":      {index: index(ref+`"web:1"`, ref+`"Web:1"`), wantErr: `"Web:1"`},
		"empty index file":       {index: []byte{}, wantErr: "parse index.json"},
		"no index file":          {wantErr: "holds no images"},
	} {
		t.Run(desc, func(t *testing.T) {
			files := map[string][]byte{OCIIndex: tc.index, DockerManifest: tc.manifest}
			images, err := Parse(tc.policy, func(name string) ([]byte, error) { return files[name], nil })
			if (err == nil) != (tc.wantErr == "") || err != nil && !strings.Contains(err.Error(), tc.wantErr) {
				t.Fatalf("got error %v, want %q", err, tc.wantErr)
			}
			var got []Name
			for _, image := range images {
				got = append(got, image.Names...)
			}
			if !slices.Equal(got, tc.want) {
				t.Errorf("got %v, want %v", got, tc.want)
			}
		})
	}
}
