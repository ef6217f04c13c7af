package enroll

import "testing"

func TestExitMessage_LastErrorInLog(t *testing.T) {
	for log, want := range map[string]string{
		"": "",
		"level=ERROR msg=x err=\"controld: y\"\n":                               "",
		"controld: run: old\nlevel=ERROR msg=x\ncontrold: run: new\nand more\n": "run: new\nand more",
		"controld: alone": "alone",
	} {
		if got := exitMessage(log); got != want {
			t.Errorf("%q: got %q, want %q", log, got, want)
		}
	}
}
