# Takes the arguments of the program ceph, and has its output and exit codes. It is faster, because it parses only the
# descriptions of the commands that can match.
import errno, json, os, sys
import ceph_argparse, rados


def send(cluster, words, output_format):
    target = ("mon", "")
    if words[0] == "tell":
        target, words = tuple(words[1].split(".", 1)), words[2:]
    code, output, message = ceph_argparse.json_command(cluster, target, prefix="get_command_descriptions")
    if code:
        return code, b"", message
    candidates = {name: c for name, c in json.loads(output).items()
                  if all(part == word for part, word in zip(c["sig"], words) if isinstance(part, str))}
    command = ceph_argparse.validate_command(ceph_argparse.parse_json_funcsigs(json.dumps(candidates), "cli"), words)
    if not command:
        return errno.EINVAL, b"", "invalid command"
    if output_format:
        command["format"] = output_format
    code, output, message = ceph_argparse.json_command(cluster, target, argdict=command)
    return min(code, 0), output, message


try:
    own = dict(a.split("=", 1) for a in sys.argv[1:] if a.startswith(("--conf=", "--id=", "--format=")))
    cluster = rados.Rados(rados_id=own["--id"], conffile=own["--conf"])
    words = cluster.conf_parse_argv([a for a in sys.argv[1:] if a.split("=")[0] not in own])
    cluster.connect()
    code, output, message = send(cluster, words, own.get("--format"))
except Exception as error:
    code, output, message = errno.EACCES if isinstance(error, rados.PermissionDeniedError) else 1, b"", error
sys.stdout.buffer.write(output)
sys.stdout.flush()
if code:
    print(message, file=sys.stderr, flush=True)
os._exit(abs(code))  # An orderly shutdown of the client would take longer than the command.
