// Configures and creates the private actor system of a client that does not use the application's actor system.
using System.Net;
using System.Net.Sockets;
using Akka.Actor;
using Akka.Configuration;
using Akka.Event;
using Firecloud.Common.Addresses;
using Firecloud.Common.Settings;
using Firecloud.Protocol.Model;
using Firecloud.Transport;
using Firecloud.Transport.Management;
using Firecloud.Transport.Remoting;
using Firecloud.Transport.Settings;
using Firecloud.Transport.Sockets;

namespace Firecloud.Client.Connections;

/// <summary>
/// Thrown when a node's host name cannot be resolved or this machine has no route to the node. The condition may be temporary, so
/// the caller retries.
/// </summary>
internal sealed class NoRouteException(string message, Exception cause) : Exception(message, cause);

internal static class ClientSystem
{
    private const string ErrorLogClass = "\"Firecloud.Common.Logs.AkkaErrorLog, Firecloud.Common\"";
    private const string WorkerExecutor = """
        {
          executor = "Firecloud.Common.Dispatching.InlineExecutorConfigurator, Firecloud.Common"
          receive-thread = off
        }
        """;

    private const string SecretRemedy =
        "Set the Secret option, or secret=file:PATH in the connection string, to the output of 'firecloud client-secret'.";

    /// <summary>Builds the configuration of a client's actor system, except for the local address.</summary>
    /// <exception cref="FirecloudException">The secret is invalid or cannot be read.</exception>
    public static Config BuildConfig(FirecloudClientOptions options)
    {
        var secrets = options.Secret is null ? [] : options.OlderSecrets.Prepend(options.Secret);
        var config = ConfigurationFactory
            .ParseString(
                $$"""
                akka.loglevel = ERROR
                akka.stdout-loglevel = ERROR
                akka.stdout-logger-class = {{ErrorLogClass}}
                akka.loggers = [{{(options.LoggerFactory is null ? ErrorLogClass : "")}}]
                akka.coordinated-shutdown.run-by-clr-shutdown-hook = off
                # These steps need only CPU time, of which a container may get very little.
                akka.logger-startup-timeout = 2 m
                akka.remote.startup-timeout = 2 m
                # The transport detects failures and drops system messages, so these timers would only wake an idle client.
                akka.remote.resend-interval = 1 m
                akka.remote.system-message-ack-piggyback-timeout = 2 m
                akka.remote.transport-failure-detector.heartbeat-interval = 1 m
                akka.scheduler.dedicated-thread = on
                akka.actor.default-dispatcher {{WorkerExecutor}}
                akka.actor.internal-dispatcher {{WorkerExecutor}}
                firecloud.security.allow-insecure = {{(options.AllowInsecure ? "on" : "off")}}
                akka.remote.firecloud-udp.advanced.fast-path = {{(options.FastPath ? "on" : "off")}}
                firecloud.security.secrets = {{Hocon.List(secrets)}}
                """
            )
            .WithFallback(AkkaOverUdp.Config);
        try
        {
            _ = new UdpSettings(config);
            return config;
        }
        catch (ConfigurationException e)
        {
            // Reword the transport's message for a client, because it refers to the settings of a node.
            var cause = e
                .Message.Replace($"{Secrets.Section}.secrets[0]", "The client's secret", StringComparison.Ordinal)
                .Replace($" {Secrets.WeakSecretRemedy}", "", StringComparison.Ordinal);
            throw new FirecloudRefusedException(RefusalReason.InvalidRequest, $"{cause} {SecretRemedy}", e);
        }
    }

    /// <summary>
    /// Returns troubleshooting advice for when no node responds. The advice covers the secret, because nodes silently ignore a
    /// client with a wrong secret.
    /// </summary>
    /// <param name="config">The configuration of the client's actor system.</param>
    /// <param name="nodeSystemName">The name that the client expects the nodes' actor system to have.</param>
    public static string GetConnectRemedy(Config config, string nodeSystemName) =>
        "Check that the nodes are running, that these are their UDP ports and not their Redis or HTTP ports, that UDP traffic "
        + $"is not blocked, and that their actor system is named '{nodeSystemName}' (nodeSystemName). "
        + "By default, WSL, kubectl port-forward and ssh -L forward only TCP, so the client cannot connect through them. "
        + (
            Secrets.GetEntries(config).Count == 0
                ? "The client has no secret, so nodes that have one ignore it. 'firecloud client-secret' prints the secret to use."
                : "Nodes also ignore a client whose secret is wrong."
        );

    /// <summary>Creates the actor system.</summary>
    /// <param name="local">The local address to bind to.</param>
    /// <param name="config">The configuration returned by <see cref="BuildConfig"/>.</param>
    /// <param name="log">The log that receives errors, or null to write errors to standard error.</param>
    /// <exception cref="FirecloudException">
    /// The actor system cannot start, for example because a native library is missing.
    /// </exception>
    public static ActorSystem Create(IPAddress local, Config config, ClientLog? log)
    {
        // The transport makes the same check, but its error message refers to node settings instead of client options.
        if (!IPAddress.IsLoopback(local) && !Secrets.AllowsInsecure(config) && Secrets.GetEntries(config).Count == 0)
        {
            throw new FirecloudRefusedException(
                RefusalReason.InvalidRequest,
                $"The client has no secret, but reaches the nodes from {local}, which is not a loopback address. {SecretRemedy} "
                    + "If the nodes have no secret and the network is trusted, set allowInsecure=true."
            );
        }
        var address = ConfigurationFactory.ParseString($"akka.remote.firecloud-udp.hostname = \"{local}\"");
        try
        {
            var system = AkkaOverUdp.CreateSystem("firecloud-client", address.WithFallback(config));
            if (log is not null)
                system.EventStream.Subscribe(system.ActorOf(Props.Create(() => new ErrorLogActor(log))), typeof(Error));
            return system;
        }
        catch (Exception e)
        {
            throw new FirecloudRefusedException($"The client cannot start: {StartFailure.GetCause(e).Message}", e);
        }
    }

    /// <summary>Sends the queued frames, notifies the nodes, closes the socket and terminates the actor system.</summary>
    /// <remarks>
    /// The task normally completes as soon as the socket is closed, and the actors stop in the background. A process that exits
    /// next therefore does not have to load and compile Akka's shutdown code.
    /// </remarks>
    public static async Task CloseAsync(ActorSystem system)
    {
        if (await UdpTransport.Manage(system, new ShutDownEarly()).ConfigureAwait(false))
            _ = Task.Run(system.Terminate);
        else
            await system.Terminate().ConfigureAwait(false);
    }

    private sealed class ErrorLogActor(ClientLog log) : UntypedActor
    {
        protected override void OnReceive(object message)
        {
            // Akka.Remote reports every lost association as an error, but the client already logs unreachable nodes.
            if (message is Error error && !$"{error.Message}".Contains("Disassociated", StringComparison.Ordinal))
                log.ReportError($"{error.Message}", error.Cause);
        }
    }

    /// <summary>Parses one or more node addresses of the form host:port.</summary>
    /// <exception cref="ArgumentException">The list is empty, or an address is not of the form host:port.</exception>
    public static List<Member> ParseAddresses(IReadOnlyList<string> nodes)
    {
        if (nodes.Count == 0)
            throw new ArgumentException(
                "No node address was specified. Specify at least one address as host:port.",
                nameof(nodes)
            );
        var members = new List<Member>();
        foreach (var text in nodes)
        {
            if (ConnectionString.MayContainSecret(text ?? ""))
            {
                throw new ArgumentException(
                    $"Node address {members.Count + 1} is not of the form host:port, and is not shown because it may contain a "
                        + "secret. A list of nodes cannot contain a connection string or credentials.",
                    nameof(nodes)
                );
            }
            if (HostPort.ParseOrGetError(text ?? "", out var host, out var port) is { } error)
                throw new ArgumentException(error, nameof(nodes));
            members.Add(new Member(host, port));
        }
        return members;
    }

    /// <summary>Validates node addresses for assemblies that cannot access the protocol's types.</summary>
    /// <inheritdoc cref="ParseAddresses" path="/exception"/>
    public static void ValidateAddresses(IReadOnlyList<string> nodes) => _ = ParseAddresses(nodes);

    /// <summary>Returns the local address from which this machine reaches a node.</summary>
    /// <exception cref="NoRouteException">The node's host name cannot be resolved, or there is no route to the node.</exception>
    public static IPAddress FindLocalAddress(Member node)
    {
        try
        {
            return FindLocalAddress(HostNames.Resolve(node.Host), node.Port);
        }
        catch (Exception e) when (e is SocketException or ArgumentException)
        {
            throw new NoRouteException($"{node} is unreachable: {e.Message}. Check the host name and the port.", e);
        }
    }

    /// <summary>Returns the local address from which this machine reaches the first usable address of a node.</summary>
    /// <remarks>
    /// The client's socket has one address family. If a name such as localhost has addresses in both families, the node listens
    /// on only one of them, so addresses whose port is closed are skipped.
    /// </remarks>
    /// <exception cref="SocketException">None of the addresses is usable.</exception>
    public static IPAddress FindLocalAddress(IReadOnlyList<IPAddress> addresses, int port)
    {
        var hasBothFamilies = addresses.Any(address => address.AddressFamily != addresses[0].AddressFamily);
        var error = SocketError.ConnectionRefused;
        foreach (var remote in addresses.Select(address => new IPEndPoint(address, port)))
        {
            try
            {
                // Connecting a UDP socket only selects a route and sends no packets.
                using var probe = new UdpClient(remote.AddressFamily);
                probe.Connect(remote);
                if (!hasBothFamilies || !ClosedPortDetector.IsPortClosed(probe.Client))
                    return ((IPEndPoint)probe.Client.LocalEndPoint!).Address;
            }
            catch (SocketException e)
            {
                error = e.SocketErrorCode;
            }
        }
        throw new SocketException((int)error);
    }
}
