# An Agones Fleet with a sidecar agent in each pod. It needs Kubernetes 1.29, and the secret cairn-trust.
# The tests run its pod template as a plain pod.
apiVersion: agones.dev/v1
kind: Fleet
metadata:
  name: fleet-with-sidecar
spec:
  replicas: 2
  template:
    spec:
      container: game
      ports:
        - {name: default, containerPort: 7654, protocol: UDP}
      template:
        spec:
          securityContext:
            runAsNonRoot: true
            runAsUser: 1000
            # Lets the agent read its secret, and the game use the socket.
            fsGroup: 65532
            seccompProfile: {type: RuntimeDefault}
          initContainers:
            - name: cairn-agent
              image: registry.example/cairn:0.12.0
              restartPolicy: Always
              env:
                - {name: POD_IP, valueFrom: {fieldRef: {fieldPath: status.podIP}}}
                - {name: CAIRN_CHANNELS, value: treasure_hunt/prod}
                - {name: CAIRN_SEEDS, value: "cairn-controllers.cairn.svc:7601"}
                # Without it, the agent of each match would use up an event stream.
                - {name: CAIRN_EPHEMERAL, value: "true"}
                # A match needs no history of events, so its sidecar downloads only this much of it.
                - {name: CAIRN_EVENT_LOG, value: 8MiB}
                - {name: CAIRN_KEEP_EVENTS, value: 10m}
                - {name: CAIRN_GOSSIP, value: "0.0.0.0:7601"}
                - {name: CAIRN_ADVERTISE, value: "$(POD_IP):7601"}
                - {name: CAIRN_METRICS, value: "0.0.0.0:7602"}
                - {name: CAIRN_SOCKET, value: /run/cairn/cairn.sock}
                - {name: CAIRN_GAMES, value: /run/cairn/games}
              # The game starts once this succeeds, which is when the agent has rules.
              startupProbe:
                httpGet: {path: /readyz, port: 7602}
                periodSeconds: 1
                failureThreshold: 1000000000
              resources:
                requests: {cpu: 50m, memory: 64Mi}
                limits: {memory: 512Mi}
              securityContext: {runAsUser: 65532, allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}}
              volumeMounts:
                - {name: cairn-state, mountPath: /var/lib/cairn}
                - {name: cairn-run, mountPath: /run/cairn}
                - {name: cairn-trust, mountPath: /etc/cairn/trust, readOnly: true}
          containers:
            - name: game
              image: registry.example/game:1
              env:
                - {name: CAIRN_GAMES, value: /run/cairn/games}
                - {name: CAIRN_SOCKET, value: /run/cairn/cairn.sock}
                # Each process plays one match, so idle replacements do not excuse a crash on a canary.
                - {name: CAIRN_PROGRAM, value: "match:treasure-hunt"}
              securityContext: {allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}}
              volumeMounts:
                - {name: cairn-run, mountPath: /run/cairn, readOnly: true}
          volumes:
            - {name: cairn-state, emptyDir: {}}
            - {name: cairn-run, emptyDir: {}}
            - {name: cairn-trust, secret: {secretName: cairn-trust, defaultMode: 0440}}
