// Package replacement tests `controld node replace` on a site with Ceph, backups and a local volume. It runs the commands
// of docs/operate/replace-a-host.md, and those that the first one prints.
package replacement
