# A swarm of one node, from before it is made until it is left. Images go by id, so that no registry is asked.
POST /containers/create?name={p}probe
  {"Image":"shoaltest:latest","Cmd":["sh"]}
GET /containers/json?all=1&filters={"name":["{p}probe"]}
  >image=0/ImageID
DELETE /containers/{p}probe
GET /swarm
GET /swarm/unlockkey
GET /nodes
GET /services
GET /tasks
POST /swarm/leave
POST /swarm/unlock
  {"UnlockKey":"x"}
POST /swarm/join
  {"ListenAddr":"127.0.0.1:2377","AdvertiseAddr":"127.0.0.1"}
POST /swarm/join
  {"ListenAddr":"127.0.0.1:2377","AdvertiseAddr":"127.0.0.1","RemoteAddrs":["127.0.0.1:2377"],"JoinToken":"nonsense"}
POST /swarm/init
  {"ListenAddr":"127.0.0.1:2377","AdvertiseAddr":"127.0.0.1","Spec":{"Name":"other"}}
POST /swarm/init
  {"ListenAddr":"127.0.0.1:2377","AdvertiseAddr":"nope0"}
POST /swarm/init
  {"ListenAddr":"127.0.0.1:2377","AdvertiseAddr":"127.0.0.1","DataPathPort":80}
  since 1.40
POST /swarm/init
  {"ListenAddr":"127.0.0.1:2377","AdvertiseAddr":"127.0.0.1"}
POST /swarm/init
  {"ListenAddr":"127.0.0.1:2377","AdvertiseAddr":"127.0.0.1"}
POST /swarm/join
  {"ListenAddr":"127.0.0.1:2377","AdvertiseAddr":"127.0.0.1","RemoteAddrs":["127.0.0.1:2377"]}
GET /nodes
  await TrustRoot
  >node=0/ID
  shape
! pause 300
GET /swarm
  >v=Version/Index
POST /swarm/update
  {}
POST /swarm/update?version=99999
  {"Name":"default"}
POST /swarm/update?version={v}
  {"Name":"other"}
POST /swarm/update?version={v}
  {"CAConfig":{"NodeCertExpiry":5}}
POST /swarm/update?version={v}&rotateWorkerToken=true&rotateManagerToken=true&rotateManagerUnlockKey=false
  {"Name":"default","Labels":{"a":"b"},"Orchestration":{"TaskHistoryRetentionLimit":2},"Raft":{"SnapshotInterval":5000,"KeepOldSnapshots":0,"LogEntriesForSlowFollowers":400,"ElectionTick":10,"HeartbeatTick":1},"Dispatcher":{"HeartbeatPeriod":6000000000},"CAConfig":{"NodeCertExpiry":7200000000000}}
GET /swarm?updated
GET /swarm/unlockkey

# Nodes.
GET /nodes/{node}
  >v=Version/Index
  shape
GET /nodes/nope
GET /nodes?filters={"role":["worker"]}
GET /nodes?filters={"role":["x"]}
GET /nodes?filters={"membership":["pending"]}
GET /nodes?filters={"membership":["x"]}
GET /nodes?filters={"node.label":["a=b"]}
GET /nodes?filters={"name":["nope"]}
GET /nodes?filters={"x":["y"]}
POST /nodes/{node}/update?version={v}
  {"Role":"worker","Availability":"active"}
POST /nodes/{node}/update?version={v}
  {"Role":"x","Availability":"active"}
POST /nodes/{node}/update?version={v}
  {"Role":"manager","Availability":"x"}
POST /nodes/{node}/update?version=99999
  {"Role":"manager","Availability":"active"}
POST /nodes/{node}/update?version=x
  {"Role":"manager","Availability":"active"}
POST /nodes/nope/update?version=1
  {"Role":"manager","Availability":"active"}
POST /nodes/{node}/update?version={v}
  {"Role":"manager","Availability":"active","Labels":{"a":"b"}}
GET /nodes?filters={"node.label":["a=b"],"role":["manager"]}
  shape
DELETE /nodes/{node}
DELETE /nodes/{node}?force=1
DELETE /nodes/nope

# Secrets.
POST /secrets/create
  {"Name":"{p}secret","Data":"aGk="}
  >secret=ID
  since 1.30
POST /secrets/create
  {"Name":"{p}secret","Data":"aGk="}
  since 1.30
POST /secrets/create
  {"Name":"b@d","Data":"aGk="}
  since 1.30
POST /secrets/create
  {"Name":"","Data":"aGk="}
  since 1.30
POST /secrets/create
  {"Name":"e","Data":""}
  since 1.30
POST /secrets/create
  {"Name":"e","Data":"{large}"}
  since 1.30
POST /secrets/create
  {"Name":"e","Data":"!"}
  since 1.30
GET /secrets/{p}secret
  >v=Version/Index
  since 1.30
GET /secrets/nope
  since 1.30
POST /secrets/{secret}/update?version={v}
  {"Name":"other","Data":"aGk="}
  since 1.30
POST /secrets/{secret}/update?version={v}
  {"Name":"{p}secret","Data":"aG8="}
  since 1.30
POST /secrets/{secret}/update?version=99999
  {"Name":"{p}secret","Data":"aGk="}
  since 1.30
POST /secrets/{secret}/update?version=x
  {"Name":"{p}secret","Data":"aGk="}
  since 1.30
POST /secrets/{secret}/update?version={v}
  {"Name":"{p}secret","Data":"aGk=","Labels":{"a":"b"}}
  since 1.30
GET /secrets?filters={"label":["a=b"]}
  since 1.30
GET /secrets?filters={"name":["nope"]}
  since 1.30
GET /secrets?filters={"x":["y"]}
  since 1.30
DELETE /secrets/nope
  since 1.30

# Configs.
POST /configs/create
  {"Name":"{p}config","Data":"aGk="}
  >config=ID
  since 1.30
POST /configs/create
  {"Name":"{p}config","Data":"aGk="}
  since 1.30
POST /configs/create
  {"Name":"b@d","Data":"aGk="}
  since 1.30
POST /configs/create
  {"Name":"","Data":"aGk="}
  since 1.30
POST /configs/create
  {"Name":"e","Data":""}
  since 1.30
POST /configs/create
  {"Name":"e","Data":"{large}"}
  since 1.30
POST /configs/create
  {"Name":"e","Data":"!"}
  since 1.30
GET /configs/{p}config
  >v=Version/Index
  since 1.30
GET /configs/nope
  since 1.30
POST /configs/{config}/update?version={v}
  {"Name":"other","Data":"aGk="}
  since 1.30
POST /configs/{config}/update?version={v}
  {"Name":"{p}config","Data":"aG8="}
  since 1.30
POST /configs/{config}/update?version=99999
  {"Name":"{p}config","Data":"aGk="}
  since 1.30
POST /configs/{config}/update?version=x
  {"Name":"{p}config","Data":"aGk="}
  since 1.30
POST /configs/{config}/update?version={v}
  {"Name":"{p}config","Data":"aGk=","Labels":{"a":"b"}}
  since 1.30
GET /configs?filters={"label":["a=b"]}
  since 1.30
GET /configs?filters={"name":["nope"]}
  since 1.30
GET /configs?filters={"x":["y"]}
  since 1.30
DELETE /configs/nope
  since 1.30

# Services that are refused. The name says why.
POST /services/create
  {"Name":"empty"}
POST /services/create
  {"Name":"b@d","TaskTemplate":{"ContainerSpec":{"Image":"{image}"}}}
POST /services/create
  {"Name":"xxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxx","TaskTemplate":{"ContainerSpec":{"Image":"{image}"}}}
POST /services/create
  {"Name":"no-image","TaskTemplate":{"ContainerSpec":{"Image":""}}}
POST /services/create
  {"Name":"image","TaskTemplate":{"ContainerSpec":{"Image":"UPPER"}}}
POST /services/create
  {"Name":"template-open","TaskTemplate":{"ContainerSpec":{"Image":"{image}","Env":["A={{.Task"]}}}
POST /services/create
  {"Name":"template-name","TaskTemplate":{"ContainerSpec":{"Image":"{image}","Hostname":"{{.Nope}}"}}}
POST /services/create
  {"Name":"mount-twice","TaskTemplate":{"ContainerSpec":{"Image":"{image}","Mounts":[{"Type":"tmpfs","Target":"/a"},{"Type":"tmpfs","Target":"/a"}]}}}
POST /services/create
  {"Name":"mount-type","TaskTemplate":{"ContainerSpec":{"Image":"{image}","Mounts":[{"Type":"x","Target":"/a"}]}}}
POST /services/create
  {"Name":"propagation","TaskTemplate":{"ContainerSpec":{"Image":"{image}","Mounts":[{"Type":"bind","Source":"/a","Target":"/a","BindOptions":{"Propagation":"x"}}]}}}
POST /services/create
  {"Name":"health","TaskTemplate":{"ContainerSpec":{"Image":"{image}","Healthcheck":{"Interval":5}}}}
POST /services/create
  {"Name":"retries","TaskTemplate":{"ContainerSpec":{"Image":"{image}","Healthcheck":{"Retries":-1}}}}
POST /services/create
  {"Name":"memory","TaskTemplate":{"ContainerSpec":{"Image":"{image}"},"Resources":{"Limits":{"MemoryBytes":5}}}}
POST /services/create
  {"Name":"cpu","TaskTemplate":{"ContainerSpec":{"Image":"{image}"},"Resources":{"Reservations":{"NanoCPUs":5}}}}
POST /services/create
  {"Name":"condition","TaskTemplate":{"ContainerSpec":{"Image":"{image}"},"RestartPolicy":{"Condition":"x"}}}
POST /services/create
  {"Name":"delay","TaskTemplate":{"ContainerSpec":{"Image":"{image}"},"RestartPolicy":{"Delay":-1}}}
POST /services/create
  {"Name":"constraint","TaskTemplate":{"ContainerSpec":{"Image":"{image}"},"Placement":{"Constraints":["x"]}}}
POST /services/create
  {"Name":"network","TaskTemplate":{"ContainerSpec":{"Image":"{image}"},"Networks":[{"Target":"nope"}]}}
POST /services/create
  {"Name":"runtime","TaskTemplate":{"ContainerSpec":{"Image":"{image}"},"Runtime":"x"}}
POST /services/create
  {"Name":"modes","TaskTemplate":{"ContainerSpec":{"Image":"{image}"}},"Mode":{"Global":{},"Replicated":{}}}
POST /services/create
  {"Name":"action","TaskTemplate":{"ContainerSpec":{"Image":"{image}"}},"UpdateConfig":{"FailureAction":"x"}}
POST /services/create
  {"Name":"order","TaskTemplate":{"ContainerSpec":{"Image":"{image}"}},"UpdateConfig":{"Order":"x"}}
POST /services/create
  {"Name":"ratio","TaskTemplate":{"ContainerSpec":{"Image":"{image}"}},"UpdateConfig":{"MaxFailureRatio":2}}
POST /services/create
  {"Name":"endpoint","TaskTemplate":{"ContainerSpec":{"Image":"{image}"}},"EndpointSpec":{"Mode":"x"}}
POST /services/create
  {"Name":"dnsrr","TaskTemplate":{"ContainerSpec":{"Image":"{image}"}},"EndpointSpec":{"Mode":"dnsrr","Ports":[{"TargetPort":1}]}}
POST /services/create
  {"Name":"port-twice","TaskTemplate":{"ContainerSpec":{"Image":"{image}"}},"EndpointSpec":{"Ports":[{"TargetPort":1,"PublishedPort":1},{"TargetPort":1,"PublishedPort":1}]}}
POST /services/create
  {"Name":"job-update","TaskTemplate":{"ContainerSpec":{"Image":"{image}"}},"Mode":{"GlobalJob":{}},"UpdateConfig":{}}
  since 1.41
POST /services/create
  {"Name":"no-secret","TaskTemplate":{"ContainerSpec":{"Image":"{image}","Secrets":[{"SecretID":"nope","SecretName":"{p}secret","File":{"Name":"f","UID":"0","GID":"0","Mode":292}}]}}}
  since 1.41
POST /services/create
  {"Name":"no-config","TaskTemplate":{"ContainerSpec":{"Image":"{image}","Configs":[{"ConfigID":"nope","ConfigName":"{p}config","File":{"Name":"f","UID":"0","GID":"0","Mode":292}}]}}}
  since 1.41
POST /services/create
  {"Name":"secret-twice","TaskTemplate":{"ContainerSpec":{"Image":"{image}","Secrets":[{"SecretID":"{secret}","SecretName":"{p}secret","File":{"Name":"f","UID":"0","GID":"0","Mode":292}},{"SecretID":"{secret}","SecretName":"{p}secret","File":{"Name":"f","UID":"0","GID":"0","Mode":292}}]}}}
  since 1.41
POST /services/create
  {"Name":"no-target","TaskTemplate":{"ContainerSpec":{"Image":"{image}","Secrets":[{"SecretID":"{secret}","SecretName":"{p}secret","File":null}]}}}
  since 1.41

# A service without tasks: updates and rollbacks.
POST /services/create
  {"Name":"{p}idle","TaskTemplate":{"ContainerSpec":{"Image":"{image}"}},"Mode":{"Replicated":{"Replicas":0}}}
POST /services/create
  {"Name":"{p}idle","TaskTemplate":{"ContainerSpec":{"Image":"{image}"}},"Mode":{"Replicated":{"Replicas":0}}}
GET /services/{p}idle?insertDefaults=true
GET /services/{p}idle
  >v=Version/Index
GET /services/nope
POST /services/{p}idle/update?version=99999
  {"Name":"{p}idle","TaskTemplate":{"ContainerSpec":{"Image":"{image}"}},"Mode":{"Replicated":{"Replicas":0}}}
POST /services/{p}idle/update?version=x
  {"Name":"{p}idle","TaskTemplate":{"ContainerSpec":{"Image":"{image}"}},"Mode":{"Replicated":{"Replicas":0}}}
POST /services/{p}idle/update?version={v}&rollback=previous
  {"Name":"{p}idle","TaskTemplate":{"ContainerSpec":{"Image":"{image}"}},"Mode":{"Replicated":{"Replicas":0}}}
POST /services/{p}idle/update?version={v}&rollback=x
  {"Name":"{p}idle","TaskTemplate":{"ContainerSpec":{"Image":"{image}"}},"Mode":{"Replicated":{"Replicas":0}}}
POST /services/{p}idle/update?version={v}&registryAuthFrom=previous-spec
  {"Name":"{p}idle","TaskTemplate":{"ContainerSpec":{"Image":"{image}"}},"Mode":{"Replicated":{"Replicas":0}}}
POST /services/{p}idle/update?version={v}&registryAuthFrom=x
  {"Name":"{p}idle","TaskTemplate":{"ContainerSpec":{"Image":"{image}"}},"Mode":{"Replicated":{"Replicas":0}}}
POST /services/{p}idle/update?version={v}
  {"Name":"other","TaskTemplate":{"ContainerSpec":{"Image":"{image}"}},"Mode":{"Replicated":{"Replicas":0}}}
POST /services/{p}idle/update?version={v}
  {"Name":"{p}idle","TaskTemplate":{"ContainerSpec":{"Image":"{image}"}},"Mode":{"Global":{}}}
POST /services/nope/update?version=1
  {"Name":"{p}idle","TaskTemplate":{"ContainerSpec":{"Image":"{image}"}},"Mode":{"Replicated":{"Replicas":0}}}
POST /services/{p}idle/update?version={v}&registryAuthFrom=spec
  {"Name":"{p}idle","TaskTemplate":{"ContainerSpec":{"Image":"{image}"}},"Mode":{"Replicated":{"Replicas":0}},"Labels":{"a":"b"}}
GET /services?status=true&filters={"label":["a=b"]}
  >v=0/Version/Index
POST /services/{p}idle/update?version={v}&rollback=previous
  {"Name":"{p}idle","TaskTemplate":{"ContainerSpec":{"Image":"{image}"}},"Mode":{"Replicated":{"Replicas":0}}}
GET /services?filters={"label":["a=b"]}
GET /services?filters={"mode":["global"]}
GET /services?filters={"x":["y"]}
DELETE /services/{p}idle
DELETE /services/{p}idle
POST /services/create
  {"Name":"{p}full","TaskTemplate":{"ContainerSpec":{"Image":"{image}","Secrets":[{"SecretID":"{secret}","SecretName":"{p}secret","File":{"Name":"f","UID":"0","GID":"0","Mode":292}}],"Configs":[{"ConfigID":"{config}","ConfigName":"{p}config","File":{"Name":"f","UID":"0","GID":"0","Mode":292}}],"Privileges":{},"Mounts":[{"Source":"/a","Target":"/a"}],"Ulimits":[{"Name":"core"}],"Newer":1},"Resources":{},"RestartPolicy":{},"Placement":{"MaxReplicas":1},"LogDriver":{"Name":"json-file"}},"Mode":{"Replicated":{"Replicas":0}},"UpdateConfig":{}}
  since 1.41
GET /services/{p}full
  since 1.41
DELETE /secrets/{secret}
  since 1.41
DELETE /configs/{config}
  since 1.41
DELETE /services/{p}full
  since 1.41
DELETE /secrets/{p}secret
  since 1.41
DELETE /configs/{p}config
  since 1.41

# Tasks: one that no node can take, and one that runs.
POST /services/create
  {"Name":"{p}waits","TaskTemplate":{"ContainerSpec":{"Image":"{image}"},"Placement":{"Constraints":["node.labels.a==c"]}}}
GET /tasks?filters={"service":["{p}waits"]}
  await no suitable node
POST /services/create
  {"Name":"{p}runs","TaskTemplate":{"ContainerSpec":{"Image":"{image}","Command":["sh","-c","echo said; exec sleep 600"],"StopGracePeriod":1}}}
GET /tasks?filters={"service":["{p}runs"]}
  await "State":"running"
  >task=0/ID
GET /tasks/{task}
GET /tasks/nope
GET /tasks?filters={"service":["nope"]}
GET /tasks?filters={"node":["nope"]}
GET /tasks?filters={"desired-state":["shutdown"]}
GET /tasks?filters={"desired-state":["failed"]}
GET /tasks?filters={"desired-state":["x"]}
GET /tasks?filters={"x":["y"]}
GET /services/{p}runs/logs?stdout=1
  await said
GET /services/{p}runs/logs?stdout=1&stderr=1&details=1&timestamps=1&follow=0&since=1&tail=1
GET /services/{p}runs/logs
GET /services/nope/logs?stdout=1
GET /tasks/{task}/logs?stdout=1
  await said
GET /tasks/{task}/logs?stdout=1&stderr=1&details=1&timestamps=1&follow=0&since=1&tail=1
GET /tasks/{task}/logs
GET /tasks/nope/logs?stdout=1

# Leaving with a task.
POST /swarm/leave
POST /swarm/leave?force=1
GET /containers/json?all=1&filters={"name":["{p}runs"]}
  await []
GET /swarm
