// Configures and creates the private actor system of a client that does not use the application's actor system.
using System.Net;
using System.Net.Sockets;
using Akka.Actor;
using Akka.Configuration;
using Akka.Event;
using Firecloud.Protocol.Model;
using Firecloud.Transport;
using Firecloud.Transport.Common;
using Firecloud.Transport.Settings;

namespace Firecloud.Client;

/// <summary>
/// Thrown when a node's host name cannot be resolved or this machine has no route to the node. The condition may be temporary, so
/// the caller retries.
/// </summary>
internal sealed class NoRouteException(string message, Exception cause) : Exception(message, cause);

internal static class ClientSystem
{
    /// <summary>Builds the configuration of a client's actor system, except for the local address.</summary>
    /// <exception cref="FirecloudException">The secret is invalid or cannot be read.</exception>
    public static Config BuildConfig(FirecloudClientOptions options)
    {
        var config = ConfigurationFactory
            .ParseString(
                $$"""
                akka.loglevel = ERROR
                akka.stdout-loglevel = ERROR
                akka.stdout-logger-class = "Firecloud.Transport.Logs.AkkaErrorLog, Firecloud.Transport"
                {{(options.LoggerFactory is null ? "" : "akka.loggers = []")}}
                akka.coordinated-shutdown.run-by-clr-shutdown-hook = off
                akka.remote.firecloud-udp.allow-insecure = {{(options.AllowInsecure ? "on" : "off")}}
                akka.remote.firecloud-udp.fast-path = {{(options.FastPath ? "on" : "off")}}
                akka.remote.firecloud-udp.secrets = [{{(options.Secret is null ? "" : Quote(options.Secret))}}]
                """
            )
            .WithFallback(AkkaOverUdp.Config);
        try
        {
            _ = new UdpSettings(config.GetConfig(UdpSettings.Section));
            return config;
        }
        catch (ConfigurationException e)
        {
            throw new FirecloudRefusedException(RefusalReason.InvalidRequest, e.Message, e);
        }
    }

    /// <summary>
    /// Creates the actor system and binds it to the local address from which this machine reaches the given node.
    /// </summary>
    /// <param name="node">The node whose route determines the local address.</param>
    /// <param name="config">The configuration returned by <see cref="BuildConfig"/>.</param>
    /// <param name="log">The log that receives errors, or null to write errors to standard error.</param>
    /// <exception cref="NoRouteException">The node's host name cannot be resolved, or there is no route to the node.</exception>
    /// <exception cref="FirecloudException">
    /// The actor system cannot start, for example because a native library is missing.
    /// </exception>
    public static ActorSystem Create(Member node, Config config, ClientLog? log)
    {
        var address = ConfigurationFactory.ParseString($"akka.remote.firecloud-udp.hostname = \"{GetLocalAddress(node)}\"");
        try
        {
            var system = AkkaOverUdp.CreateSystem("firecloud-client", address.WithFallback(config));
            if (log is not null)
                system.EventStream.Subscribe(system.ActorOf(Props.Create(() => new ErrorLogActor(log))), typeof(Error));
            return system;
        }
        catch (Exception e)
        {
            throw new FirecloudRefusedException($"The client cannot start: {e.GetBaseException().Message}", e);
        }
    }

    private sealed class ErrorLogActor(ClientLog log) : UntypedActor
    {
        protected override void OnReceive(object message)
        {
            if (message is Error error)
                log.Error($"{error.Message}", error.Cause);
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
            if (HostPort.ParseOrGetError(text, out var host, out var port) is { } error)
                throw new ArgumentException(error, nameof(nodes));
            members.Add(new Member(host, port));
        }
        return members;
    }

    /// <summary>Escapes and quotes a string for use in HOCON.</summary>
    public static string Quote(string text) =>
        $"\"{text.Replace("\\", "\\\\", StringComparison.Ordinal).Replace("\"", "\\\"", StringComparison.Ordinal)}\"";

    // Returns the local address that this machine uses to reach the node, which is the address that nodes respond to. Connecting
    // a UDP socket only selects a route and sends no packets.
    private static string GetLocalAddress(Member node)
    {
        try
        {
            using var probe = new UdpClient();
            probe.Connect(node.Host, node.Port);
            return ((IPEndPoint)probe.Client.LocalEndPoint!).Address.ToString();
        }
        catch (SocketException e)
        {
            throw new NoRouteException($"{node} is unreachable: {e.Message}. Check the host name.", e);
        }
    }
}
