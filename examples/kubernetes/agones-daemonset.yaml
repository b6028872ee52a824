# An Agones Fleet whose game servers use their node's DaemonSet agent.
# The tests run its pod template as a plain pod.
apiVersion: agones.dev/v1
kind: Fleet
metadata:
  name: fleet-on-daemonset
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
            # Grants access to the agent's socket. A game that only uses the SDK does not need it.
            supplementalGroups: [65532]
            seccompProfile: {type: RuntimeDefault}
          initContainers:
            # Remove this container if the game can start without rules.
            - name: wait-for-rules
              image: registry.example/cairn:0.12.0
              args: [wait, --games=/run/cairn/games, --channel=treasure_hunt/prod]
              securityContext: {allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}}
              volumeMounts:
                - {name: cairn, mountPath: /run/cairn, readOnly: true}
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
                - {name: cairn, mountPath: /run/cairn, readOnly: true}
          volumes:
            # The chart's agents.sharedDirectory. Mount the directory, not the socket: each agent creates a new socket.
            - {name: cairn, hostPath: {path: /run/cairn, type: DirectoryOrCreate}}
