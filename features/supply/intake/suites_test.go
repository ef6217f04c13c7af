package intake

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/tripod-cluster/tripod/features/supply/apt"
	st "github.com/tripod-cluster/tripod/features/supply/supplytest"
)

func TestRead_AssignsSuites(t *testing.T) {
	key, err := apt.NewKey("maker", []byte("trusted"))
	st.Must(t, err)
	public, err := key.Public()
	st.Must(t, err)
	deb, control := st.Deb(t, "libx", "2")
	repository := func(origin, releaseFields, packageFields string, more ...apt.File) files {
		index := []byte(apt.Entry(apt.Paragraph(control+packageFields), indexEntry("libx_2_all.deb", deb)))
		release, err := key.Sign(append([]byte(releaseFields), apt.Release(origin, apt.Epoch, append(more, indexEntry("Packages", index))...)...))
		st.Must(t, err)
		return files{"InRelease": release, "Packages": index, "libx_2_all.deb": deb}
	}
	installer := []apt.File{indexEntry("setup", nil), indexEntry("tripod-archive-keyring.gpg", nil)}
	ubuntu := repository("Ubuntu", "Suite: jammy-updates\nCodename: jammy\n", "")
	backports := repository("Debian Backports", "Codename: trixie-backports\nNotAutomatic: yes\n", "")
	for name, tc := range map[string]struct {
		tree                        files
		unsigned, unknownKey, mixed bool
		flag, want, wantErr         string
	}{
		"Debian security":          {tree: repository("Debian", "Suite: stable-security\nCodename: trixie-security\n", ""), want: "debian-trixie"},
		"Ubuntu updates":           {tree: ubuntu, want: "ubuntu-jammy"},
		"unknown key":              {tree: ubuntu, unknownKey: true, wantErr: "not signed by a trusted key"},
		"unknown key, --unsigned":  {tree: ubuntu, unknownKey: true, unsigned: true, want: "ubuntu-jammy"},
		"contradicting --suite":    {tree: ubuntu, flag: "all", wantErr: "is for ubuntu-jammy"},
		"backports":                {tree: backports, wantErr: "would replace"},
		"backports, --unsigned":    {tree: backports, unsigned: true, want: "debian-trixie"},
		"vendor":                   {tree: repository("Vendor", "Suite: focal\n", ""), want: "ubuntu-focal"},
		"flat bundle, base system": {tree: repository("Tripod", "", "", installer...), want: "debian-bookworm"},
		"flat bundle, Tripod":      {tree: repository("Tripod", "", "Source: tripod\n", installer...), want: "all"},
		"site bundle":              {tree: repository("Tripod", "", ""), want: "ubuntu-noble"},
		"site bundle, application": {tree: repository("Tripod", "", "Tripod-Application: 1\n"), want: "all"},
		"site bundle, --suite":     {tree: repository("Tripod", "", ""), flag: "all", want: "all"},
		"mixed cluster":            {tree: repository("Tripod", "", ""), mixed: true, wantErr: "pass --suite"},
		"mixed cluster, --suite":   {tree: repository("Tripod", "", ""), mixed: true, flag: "all", want: "all"},
		"mixed cluster, mirror":    {tree: ubuntu, mixed: true, want: "ubuntu-jammy"},
		"file":                     {tree: files{"x.deb": deb}, unsigned: true, want: "ubuntu-noble"},
		"file, --suite":            {tree: files{"x.deb": deb}, unsigned: true, flag: "debian-trixie", want: "debian-trixie"},
		"file from a suite's pool": {tree: files{"x.sdeb": deb}, unsigned: true, wantErr: "--suite"},
	} {
		t.Run(name, func(t *testing.T) {
			d := Batch{Unsigned: tc.unsigned, Suite: tc.flag, DefaultSuite: "ubuntu-noble"}
			defer d.Close()
			if tc.mixed {
				d.CheckDefaultSuite = func() error { return errors.New("the hosts differ") }
			}
			if !tc.unknownKey {
				st.Must(t, d.Keys.Add(public))
			}
			err := d.Read(t.Context(), st.Dir(t, tc.tree))
			got := ""
			for _, i := range d.Items {
				got += i.Suite
			}
			if got != tc.want || !strings.Contains(fmt.Sprint(err), tc.wantErr) {
				t.Errorf("got suite %q and error %v, want %q and %q", got, err, tc.want, tc.wantErr)
			}
		})
	}
}
