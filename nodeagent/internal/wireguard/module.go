package wireguard

import (
	"bytes"
	"os"
	"os/exec"
	"sync"
)

// Available reports whether the kernel has WireGuard or can load it. It does not load the module.
func Available() bool {
	_, err := os.Stat("/sys/module/wireguard")
	return err == nil || moduleInstalled()
}

var moduleInstalled = sync.OnceValue(func() bool {
	out, err := exec.Command("modprobe", "--dry-run", "--verbose", "wireguard").Output()
	// Sites disable a module by replacing its insertion with a command, such as "install wireguard /bin/false".
	return err == nil && !bytes.Contains(out, []byte("install "))
})
