# A game under its own user id, not on the host network, that uses its node's DaemonSet agent.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: arena
spec:
  selector:
    matchLabels: {app: arena}
  template:
    metadata:
      labels: {app: arena}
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
          ports:
            - {containerPort: 7654, hostPort: 7654, protocol: UDP}
          env:
            - {name: CAIRN_GAMES, value: /run/cairn/games}
            - {name: CAIRN_SOCKET, value: /run/cairn/cairn.sock}
          securityContext: {allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}}
          volumeMounts:
            - {name: cairn, mountPath: /run/cairn, readOnly: true}
      volumes:
        # The chart's agents.sharedDirectory. Mount the directory, not the socket: each agent creates a new socket.
        - {name: cairn, hostPath: {path: /run/cairn, type: DirectoryOrCreate}}
