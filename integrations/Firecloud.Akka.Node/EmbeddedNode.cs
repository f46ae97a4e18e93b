using Akka.Actor;
using Akka.Actor.Setup;
using Akka.Configuration;
using Akka.DependencyInjection;
using Akka.Event;
using Firecloud.Actors.Node;
using Microsoft.Extensions.Hosting;
using Microsoft.Extensions.Logging;

namespace Firecloud.Hosting;

/// <summary>
/// An extension of the application's actor system that runs a node in a second actor system. The node stops after the
/// application's last actor, and the application shuts down if the node stops first.
/// </summary>
internal sealed class EmbeddedNode : IExtension
{
    private const string Section = "firecloud";

    private readonly CoordinatedShutdown _applicationShutdown;
    private readonly CoordinatedShutdown _nodeShutdown;
    private volatile bool _isStopping;

    private EmbeddedNode(ActorSystem application, Config settings)
    {
        var services = application.Settings.Setup.Get<DependencyResolverSetup>().GetOrElse(null!)?.DependencyResolver;
        var logger = services?.GetService<ILoggerFactory>()?.CreateLogger("Firecloud.Node");
        var lifetime = services?.GetService<IHostApplicationLifetime>();
        var maxDelay = SystemClient.ReadMaxDownedDelay(application);
        // Inherit the application's firecloud section, so that the node does not start without secrets or users defined there.
        if (application.Settings.Config.HasPath(Section))
            settings = settings.WithFallback(application.Settings.Config.GetValue(Section).AtKey(Section));
        // Disable the node's process exit hook, because the application still needs the node during its own shutdown.
        settings = settings.WithFallback("akka.coordinated-shutdown.run-by-clr-shutdown-hook = off");
        var config = FirecloudNode.SystemConfig(EmbeddedNodeLog.AddTo(settings));

        _applicationShutdown = CoordinatedShutdown.Get(application);
        var system = EmbeddedNodeLog.CreateSystem(config, logger);
        _nodeShutdown = CoordinatedShutdown.Get(system);
        try
        {
            Node = FirecloudNode.Start(system);
            var events = application.EventStream;
            Node.Subscribe(system.ActorOf(Props.Create(() => new EventForwarder(events))));
            // Akka completes WhenTerminated, and thereby stops the host, only after this callback has returned.
            var hostStopping = lifetime?.ApplicationStopping ?? CancellationToken.None;
            application.RegisterOnTermination(() => OnApplicationTerminatedAsync(maxDelay, hostStopping).Wait());
        }
        catch
        {
            system.Terminate().Wait();
            throw;
        }
        // Also stop the node with the host, which does not wait for the termination callback if a shutdown phase times out.
        lifetime?.ApplicationStopped.Register(() => StopAsync().Wait());
        _ = system.WhenTerminated.ContinueWith(_ => OnNodeTerminated(application), TaskScheduler.Default);
    }

    public FirecloudNode Node { get; }

    /// <summary>Returns the application's node, which starts on the first call, or null if none is configured.</summary>
    public static FirecloudNode? GetOrStart(ActorSystem application) =>
        application.Settings.Setup.Get<SettingsSetup>().HasValue
            ? application.WithExtension<EmbeddedNode, Provider>().Node
            : null;

    private async Task OnApplicationTerminatedAsync(TimeSpan maxDelay, CancellationToken hostStopping)
    {
        try
        {
            if (_applicationShutdown.ShutdownReason is CoordinatedShutdown.ClusterDowningReason)
                await QuorumGuard.WaitUntilNodeMayStopAsync(Node, maxDelay, hostStopping).ConfigureAwait(false);
        }
        finally
        {
            await StopAsync().ConfigureAwait(false);
        }
    }

    private async Task StopAsync()
    {
        _isStopping = true;
        if (Node.System.WhenTerminated.IsCompleted)
            return;
        await Task.WhenAny(_nodeShutdown.Run(CoordinatedShutdown.ClrExitReason.Instance), Node.System.WhenTerminated)
            .ConfigureAwait(false);
        await Node.System.Terminate().ConfigureAwait(false);
    }

    // Shuts down the application, because its Firecloud client depends on the embedded node, which cannot be restarted without
    // restarting the process.
    private void OnNodeTerminated(ActorSystem application)
    {
        if (_isStopping)
            return;
        application.Log.Error(
            "F401 The embedded Firecloud node has stopped, so the application is shutting down. The log category Firecloud.Node "
                + "contains the cause."
        );
        _ = _applicationShutdown.Run(_nodeShutdown.ShutdownReason ?? CoordinatedShutdown.UnknownReason.Instance);
    }

    /// <summary>Carries the node's settings, which must not become part of the application's configuration.</summary>
    internal sealed class SettingsSetup(Config settings) : Setup
    {
        public Config Settings => settings;
    }

    private sealed class EventForwarder(EventStream target) : UntypedActor
    {
        protected override void OnReceive(object message) => target.Publish(message);
    }

    private sealed class Provider : ExtensionIdProvider<EmbeddedNode>
    {
        // Create the extension on a new thread, because the caller may be an application actor whose thread-local actor context
        // must not leak into the node's actor system.
        public override EmbeddedNode CreateExtension(ExtendedActorSystem system) =>
            Task
                .Factory.StartNew(
                    () => new EmbeddedNode(system, system.Settings.Setup.Get<SettingsSetup>().Value.Settings),
                    CancellationToken.None,
                    TaskCreationOptions.LongRunning,
                    TaskScheduler.Default
                )
                .GetAwaiter()
                .GetResult();
    }
}
