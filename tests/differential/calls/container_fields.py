"""Values for `POST /containers/create`, `/update` and `/exec`, by the dotted path of their field.

The tables are part of every generated sequence: a change here needs new recordings.
"""

from .fixtures import BASE
from .sequence import Json

Fields = dict[str, list[Json]]
MIB = 1 << 20
HOUR = 3_600_000_000_000
HOST = "${host}"  # a directory of the test with `dir/` and `file` in it

RESOURCES: Fields = {
    "Memory": [0, 64 * MIB, 128 * MIB],
    "MemorySwap": [0, -1, 256 * MIB],
    "MemoryReservation": [0, 32 * MIB],
    "CpuShares": [0, 2, 512],
    "NanoCpus": [0, 500_000_000],
    "CpuPeriod": [0, 50_000],
    "CpuQuota": [0, -1, 25_000],
    "CpusetCpus": ["", "0", "0-0"],
    "CpusetMems": ["", "0"],
    "PidsLimit": [None, 0, -1, 64],
    "RestartPolicy": [{"Name": name} for name in ("", "no", "always", "unless-stopped", "on-failure")]
    + [{"Name": "on-failure", "MaximumRetryCount": 2}],
}
INVALID_RESOURCES: Fields = {
    "Memory": [1, 4 * MIB, "64m"],
    "MemorySwap": [8 * MIB],
    "MemoryReservation": [1, 1024 * MIB],
    "CpuShares": [-1],
    "NanoCpus": [-1, 10**15],
    "CpuPeriod": [1, 2_000_000],
    "CpuQuota": [1],
    "CpusetCpus": ["x", "4000", "1-0"],
    "CpusetMems": ["x", "900"],
    "RestartPolicy": [
        {"Name": "Always"},
        {"Name": "no", "MaximumRetryCount": 1},
        {"Name": "on-failure", "MaximumRetryCount": -1},
    ],
}


def host_config(fields: Fields) -> Fields:
    return {f"HostConfig.{name}": values for name, values in fields.items()}


def mount(kind: str, source: str, target: str, **rest: Json) -> list[Json]:
    return [{"Type": kind, **({"Source": source} if source else {}), "Target": target, **rest}]


MOUNTS: Fields = {
    "Volumes": [{}, {"/data": {}}, {"/anon": {}, "/m": {}}, {"/anon/": {}}],
    "HostConfig.Binds": [
        [],
        *([bind] for bind in ("v1:/data", "v1:/m:ro", "v2:/m/:nocopy", "v2:/data:rw,z", "/anon", "v1:/link")),
        *([HOST + bind] for bind in ("/dir:/m", "/dir/:/b:ro", "/file:/f", "/dir:/b:ro,rprivate", "/dir:/b:cached")),
        ["v1:/m", "v1:/m/inner"],
    ],
    "HostConfig.Mounts": [
        [],
        mount("volume", "", "/m"),
        mount("volume", "v1", "/data"),
        mount("volume", "v2", "/v/", ReadOnly=True),
        mount("volume", "v1", "/data", VolumeOptions={"NoCopy": True}),
        mount("volume", "v2", "/v", VolumeOptions={"Labels": {"team": "a"}, "DriverConfig": {"Name": "local"}}),
        mount("volume", "", "/v", VolumeOptions={"Labels": {"team": "b"}}),
        mount("volume", "v1", "/v", VolumeOptions={"Subpath": "sub"}),
        mount("bind", f"{HOST}/dir", "/b"),
        mount("bind", f"{HOST}/file", "/f", ReadOnly=True, Consistency="cached"),
        mount("bind", f"{HOST}/dir", "/b", BindOptions={"Propagation": "rprivate", "NonRecursive": True}),
        mount("bind", f"{HOST}/dir", "/b", ReadOnly=True, BindOptions={"ReadOnlyNonRecursive": True}),
        mount("image", BASE, "/m"),
        mount("tmpfs", "", "/t"),
        mount("tmpfs", "", "/t", TmpfsOptions={"SizeBytes": MIB, "Mode": 0o700}),
        mount("tmpfs", "", "/t", TmpfsOptions={"Options": [["exec"]]}),
    ],
    "HostConfig.Tmpfs": [{}, {"/t": ""}, {"/run": "size=1m,noexec"}, {"/data": "ro"}],
    "HostConfig.VolumesFrom": [["c1"], ["c1:ro"], ["c2:rw"]],
    "HostConfig.VolumeDriver": ["", "local"],
}
INVALID_MOUNTS: Fields = {
    "Volumes": [{"/": {}}, {"": {}}],
    "HostConfig.Binds": [[bind] for bind in ("v1:relative", "v1:/", "v1:/m:nope", "v1:/m:ro,rw", "", ":/m", "a b:/m", "./x:/m")]
    + [["v1:/m:rshared"], [f"{HOST}/dir:/m:nocopy"], ["v1:/m", "v2:/m/"], ["v1:/m:ro:z"]],
    "HostConfig.Mounts": [
        mount("", "v1", "/m"),
        mount("npipe", "x", "/m"),
        mount("volume", "v1", "relative"),
        mount("volume", "v1", "/"),
        mount("volume", "a/b", "/m"),
        mount("volume", "", "/m", ReadOnly=True),
        mount("volume", "v1", "/m", BindOptions={}),
        mount("volume", "v1", "/m", VolumeOptions={"Subpath": "../x"}),
        mount("volume", "", "/m", VolumeOptions={"Subpath": "sub"}),
        mount("volume", "v3", "/m", VolumeOptions={"DriverConfig": {"Options": {"nope": "1"}}}),
        mount("bind", "", "/m"),
        mount("bind", "relative", "/m"),
        mount("bind", f"{HOST}/missing", "/m"),
        mount("bind", f"{HOST}/dir", "/m", BindOptions={"Propagation": "nope"}),
        mount("bind", f"{HOST}/dir", "/m", VolumeOptions={}),
        mount("bind", f"{HOST}/dir", "/m", BindOptions={"ReadOnlyForceRecursive": True}),
        mount("tmpfs", "", "/m", TmpfsOptions={"Options": [["nope"]]}),
        mount("tmpfs", "", "/m", BindOptions={}),
        mount("tmpfs", "", "/m") + mount("volume", "", "/m"),
    ],
    "HostConfig.Tmpfs": [{"relative": ""}, {"/": ""}],
    "HostConfig.VolumesFrom": [["c1:nope"], [""], ["c1:nocopy"]],
}

NETWORKING: Fields = {
    "Hostname": ["", "web", "web.example.test"],
    "Domainname": ["example.test"],
    "MacAddress": ["02:00:00:00:00:01"],
    "ExposedPorts": [{}, {"80/tcp": {}}, {"53/udp": {}, "8080/tcp": {}}],
    "HostConfig.NetworkMode": ["", "default", "bridge", "none", "host", "container:c1"],
    "HostConfig.PortBindings": [
        {},
        {"80/tcp": [{"HostPort": "8080"}]},
        {"80/tcp": [{"HostIp": "127.0.0.1", "HostPort": ""}]},
        {"53/udp": [{"HostIp": "127.0.0.1", "HostPort": "8053"}, {"HostIp": "127.0.0.2", "HostPort": "8053"}]},
        {"80/tcp": []},
        {"80/tcp": None},
    ],
    "HostConfig.PublishAllPorts": [True],
    "HostConfig.Dns": [[], ["127.0.0.53"]],
    "HostConfig.DnsSearch": [["example.test"], ["."]],
    "HostConfig.DnsOptions": [["ndots:2"]],
    "HostConfig.ExtraHosts": [["db:10.77.9.9"], ["db:2001:db8::9", "gw:host-gateway"]],
    "HostConfig.Links": [["c1:db"], ["c1"], ["/c1:/c2/db"]],
}
INVALID_NETWORKING: Fields = {
    "MacAddress": ["nope"],
    "HostConfig.NetworkMode": ["missing", "container:", "container:missing"],
    "HostConfig.PortBindings": [{"80/tcp": [{"HostPort": port}]} for port in ("x", "-1", "9-8")] + [{"x/tcp": [{}]}],
    "HostConfig.ExtraHosts": [["db"], ["db:nope"], [":10.77.9.9"]],
    "HostConfig.Links": [["missing:db"], ["a:b:c"], [""]],
}

# The outcome of a start does not depend on timing with these.
RUNNABLE: Fields = {
    "Env": [[], ["A=1"], ["A=", "C=x=y"], ["A"], ["PATH=/bin:/x", "A=1", "A=2"], ["HOME=/h", "HOSTNAME=other"]],
    "Labels": [{}, {"team": "a"}, {"team": "b", "tier": ""}, {"a.b/c": "<ü&>"}],
    "User": ["", "app", "1000:50", "app:staff", "4321", "0"],
    "WorkingDir": ["", "/data", "/new/dir/", "/link"],
    "Tty": [True],
    "OpenStdin": [True],
    "StdinOnce": [True],
    "AttachStdout": [True],
    "StopSignal": ["SIGKILL", "usr1", "15", "SIGRTMIN+3"],
    "StopTimeout": [0, 5, -1],
    "Healthcheck": [{}, {"Test": ["NONE"]}, {"Test": ["CMD-SHELL", "true"], "Interval": HOUR, "Timeout": HOUR}, {"Retries": 5}],
    **host_config(RESOURCES),
    **host_config(
        {
            "AutoRemove": [True],
            "ReadonlyRootfs": [True],
            "CapAdd": [[], ["NET_ADMIN"], ["cap_sys_nice", "chown"]],
            "CapDrop": [["ALL"], ["CAP_CHOWN", "mknod"]],
            "GroupAdd": [["staff"], ["77"]],
            "SecurityOpt": [["no-new-privileges"], ["no-new-privileges:true"], ["seccomp=unconfined"], ["label=disable"]],
            "ShmSize": [0, MIB],
            "OomScoreAdj": [500],
            "Ulimits": [[], [{"Name": "nofile", "Soft": 100, "Hard": 200}]],
            "Sysctls": [{"net.ipv4.ip_default_ttl": "33"}],
            "IpcMode": ["", "private", "shareable", "none"],
            "CgroupnsMode": ["private", "host"],
            "LogConfig": [{"Type": "none"}, {"Type": "local"}, {"Config": {"max-size": "1m", "max-file": "2"}}],
            "Annotations": [{"a": "b"}],
            "ConsoleSize": [[24, 80]],
            "Isolation": ["default"],
        }
    ),
}
UNSTARTABLE: Fields = {
    "User": ["missing", "app:missing"],
    "Cmd": [["missing"], ["/data"], ["/data/file"]],
    "WorkingDir": ["/data/file"],
}

# Only for containers that are never started.
STORED: Fields = {
    "Cmd": [None, [], "one word", ["a", "b c"], [""]],
    "Entrypoint": [None, [], [""], "entry", ["entry", "-x"]],
    "Shell": [["/bin/bash", "-c"]],
    "OnBuild": [["RUN x"]],
    "ArgsEscaped": [True],
    "NetworkDisabled": [True],
    "Healthcheck": [{"Test": []}, {"Test": ["CMD", "x"], "StartPeriod": HOUR, "StartInterval": HOUR}],
    **host_config(
        {
            "Init": [True, False],
            "Privileged": [True],
            "PidMode": ["host", "container:c1"],
            "IpcMode": ["host", "container:c1"],
            "UTSMode": ["host"],
            "UsernsMode": ["host"],
            "CapAdd": [["ALL"], ["all", "KILL", "kill"]],
            "OomKillDisable": [True, False],
            "MemorySwappiness": [None, -1, 0, 60],
            "CgroupParent": ["/parent"],
            "Devices": [[{"PathOnHost": "/dev/null", "PathInContainer": "/dev/x", "CgroupPermissions": "rw"}]],
            "DeviceCgroupRules": [["c 1:3 r"]],
            "MaskedPaths": [[], ["/proc/kcore"]],
            "ReadonlyPaths": [[], ["/proc/bus"]],
            "ContainerIDFile": ["/cid"],
            "Runtime": ["", "runc"],
            "SecurityOpt": [["apparmor=unconfined"], ["no-new-privileges=false"], ["writable-cgroups=true"]],
            "LogConfig": [{"Type": "json-file", "Config": {"mode": "non-blocking", "max-buffer-size": "1m", "tag": "x"}}],
        }
    ),
}
INVALID: Fields = {
    "Image": ["calls.test/missing", "calls.test/UPPER", f"{BASE}@sha256:{'0' * 64}", "0" * 64],
    "Env": [[""], ["=1"], "A=1"],
    "Labels": [["a"], {"a": 1}],
    "WorkingDir": ["relative"],
    "StopSignal": ["0", "NOPE"],
    "Healthcheck": [{"Timeout": 1}, {"StartPeriod": 1}, {"StartInterval": 1}, {"Interval": -1}],
    **host_config(INVALID_RESOURCES),
    **host_config(
        {
            "CapAdd": [["CAP_NOPE"], [""]],
            "CapDrop": [["nope"]],
            "SecurityOpt": [["nope"], ["nope=1"], ["no-new-privileges=maybe"]],
            "ShmSize": [-1],
            "OomScoreAdj": [1001, -1001],
            "MemorySwappiness": [101, -2],
            "IpcMode": ["container:", "container:missing"],
            "PidMode": ["container:", "container:missing"],
            "LogConfig": [{"Config": config} for config in ({"nope": "1"}, {"mode": "nope"}, {"max-buffer-size": "1m"})],
            "Annotations": [{"": "b"}],
        }
    ),
}

EXEC: Fields = {
    "User": ["app", "1000:50", "4321", "missing"],
    "Env": [["A=exec"], ["HOME=/e", "TERM=dumb"]],
    "WorkingDir": ["/tmp", "/link"],
    "Tty": [True],
    "AttachStderr": [False],
    "DetachKeys": ["ctrl-x"],
}
PROBE = "id; pwd; hostname; ulimit -n; grep -E '^(Cap[EB]|NoNew|Seccomp:)' /proc/self/status; stat -c '%n %a %u' /data /data/*"
EXEC_COMMANDS: list[Json] = [
    ["sh", "-c", PROBE],
    ["sh", "-c", "env | busybox sort"],
    ["cat", "/etc/hosts"],
    ["sh", "-c", "for d in /data /m /v /t /tmp; do touch $d/made 2>&1; done; exit 4"],
    ["missing"],
    [],
]
