// ClientSystem.cs - the ActorSystem that a client has to itself.
using System.Net;
using System.Net.Sockets;
using Akka.Actor;
using Akka.Configuration;
using Akka.Event;
using Firecloud.Protocol;
using Firecloud.Transport;

namespace Firecloud.Client;

/// <summary>No address of this machine leads to the nodes yet, or a name is not known: it may be soon.</summary>
internal sealed class NoWayYetException(string message, Exception cause) : Exception(message, cause);

internal static class ClientSystem
{
    /// <summary>The configuration of a client's system, but for its address.</summary>
    /// <exception cref="FirecloudException">The secret can't be used.</exception>
    public static Config ConfigOf(FirecloudClientOptions options)
    {
        var config = ConfigurationFactory
            .ParseString(
                $$"""
                akka.loglevel = ERROR
                akka.stdout-loglevel = ERROR
                akka.stdout-logger-class = "Firecloud.Transport.Logs.AkkaErrorLog, Firecloud.Transport"
                {{(options.Log is null ? "" : "akka.loggers = []")}}
                akka.coordinated-shutdown.run-by-clr-shutdown-hook = off
                akka.remote.firecloud-udp.allow-insecure = {{(options.AllowInsecure ? "on" : "off")}}
                akka.remote.firecloud-udp.fast-path = {{(options.FastPath ? "on" : "off")}}
                akka.remote.firecloud-udp.secrets = [{{(options.Secret is null ? "" : Quoted(options.Secret))}}]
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
            throw new FirecloudException(e.Message, e);
        }
    }

    /// <summary>Creates the system, under the address from which this machine reaches a node.</summary>
    /// <param name="node">The node.</param>
    /// <param name="config">From <see cref="ConfigOf"/>.</param>
    /// <param name="log">Gets the errors; null: the error stream does.</param>
    /// <exception cref="NoWayYetException">There is none yet.</exception>
    /// <exception cref="FirecloudException">It can't start, for example because a library is missing.</exception>
    public static ActorSystem Create(Member node, Config config, Action<string, Exception?>? log)
    {
        var address = ConfigurationFactory.ParseString($"akka.remote.firecloud-udp.hostname = \"{OwnAddress(node)}\"");
        try
        {
            var system = AkkaOverUdp.CreateSystem("firecloud-client", address.WithFallback(config));
            if (log is not null)
                system.EventStream.Subscribe(system.ActorOf(Props.Create(() => new Errors(log))), typeof(Error));
            return system;
        }
        catch (Exception e)
        {
            throw new FirecloudException($"The client can't start: {e.GetBaseException().Message}", e);
        }
    }

    private sealed class Errors(Action<string, Exception?> log) : UntypedActor
    {
        protected override void OnReceive(object message)
        {
            if (message is Error error)
                log($"{error.Message}", error.Cause);
        }
    }

    /// <summary>Reads host:port, one or more.</summary>
    /// <exception cref="ArgumentException">One is something else, or there is none.</exception>
    public static List<Member> Addresses(IReadOnlyList<string> nodes)
    {
        if (nodes.Count == 0)
            throw new ArgumentException("No node was named; give at least one as host:port.", nameof(nodes));
        var members = new List<Member>();
        foreach (var text in nodes)
        {
            if (HostPort.WhyNone(text, out var host, out var port) is { } wrong)
                throw new ArgumentException(wrong, nameof(nodes));
            members.Add(new Member(host, port));
        }
        return members;
    }

    /// <summary>A text as HOCON has it.</summary>
    public static string Quoted(string text) =>
        $"\"{text.Replace("\\", "\\\\", StringComparison.Ordinal).Replace("\"", "\\\"", StringComparison.Ordinal)}\"";

    // The address that this machine would send from: nodes answer to it. Connecting a UDP socket sends nothing.
    private static string OwnAddress(Member node)
    {
        try
        {
            using var probe = new UdpClient();
            probe.Connect(node.Host, node.Port);
            return ((IPEndPoint)probe.Client.LocalEndPoint!).Address.ToString();
        }
        catch (SocketException e)
        {
            throw new NoWayYetException($"{node} can't be reached: {e.Message}. Check the host name.", e);
        }
    }
}
