using System.Text.RegularExpressions;
using Akka.Actor;
using Akka.Actor.Setup;
using Akka.Configuration;
using Akka.Event;
using Akka.Remote;
using Firecloud.Transport.Links;
using Firecloud.Transport.Remoting;
using Firecloud.Transport.Settings;

namespace Firecloud.Transport;

/// <summary>Creates actor systems that use the UDP transport for remoting.</summary>
public static partial class AkkaOverUdp
{
    private static readonly Config SlowSystemMessageTimers = """
        akka.remote.resend-interval = 1 h
        akka.remote.system-message-ack-piggyback-timeout = 1 h
        """;

    /// <summary>
    /// Gets the Akka configuration that the UDP transport requires. It selects the transport, allows only Firecloud frames to be
    /// serialized, and prevents Akka from quarantining unreachable nodes.
    /// </summary>
    public static Config Config { get; } =
        ConfigurationFactory
            .FromResource("Firecloud.Transport.akka.conf", typeof(AkkaOverUdp).Assembly)
            .WithFallback(UdpTransport.DefaultConfig());

    /// <summary>
    /// Creates an actor system that filters out Akka.Remote's log messages about disconnected and unresponsive peers, because the
    /// transport already logs each outage once.
    /// </summary>
    /// <param name="name">The name of the actor system.</param>
    /// <param name="config">The complete configuration of the actor system.</param>
    /// <exception cref="RemoteTransportException">The transport cannot start, for example because its port is in use.</exception>
    public static ActorSystem CreateSystem(string name, Config config)
    {
        var filter = new LogFilterBuilder().ExcludeMessageRegex(OutageMessage()).Build();
        // If system messages are disabled, slow down Akka's two per-peer timers for them, which would needlessly wake an idle
        // process.
        if (!config.GetBoolean($"{UdpSettings.Section}.advanced.system-messages", true))
            config = SlowSystemMessageTimers.WithFallback(config);
        try
        {
            return ActorSystem.Create(name, ActorSystemSetup.Create(BootstrapSetup.Create().WithConfig(config), filter));
        }
        catch (AggregateException e) when (StartFailure.GetCause(e) is RemoteTransportException cause)
        {
            throw new RemoteTransportException(cause.Message, cause.InnerException);
        }
    }

    // Associations that fail for another reason, such as a version mismatch or an unknown host name, are still logged.
    [GeneratedRegex(
        $"Disassociated|Removing receive buffers|{GateOpener.LogPattern}|Failed to associate .*{PeerEventPublisher.NoResponseRemedy}"
    )]
    private static partial Regex OutageMessage();
}
