// Captures the warnings and errors that one actor system logs.
using System.Collections.Concurrent;
using Akka.Actor;
using Akka.Event;

namespace Firecloud.Tests.Transport.Sealing;

internal sealed class CapturedLog
{
    private static readonly ConcurrentDictionary<string, ConcurrentQueue<string>> Instances = new();
    private readonly string _name = Guid.NewGuid().ToString("n");

    public CapturedLog() => Instances[_name] = new();

    public IReadOnlyCollection<string> Lines => Instances[_name];

    /// <summary>Gets the HOCON that installs the capturing logger. Add it to the configuration of the actor system.</summary>
    public string Config =>
        $"""
            akka.loggers = ["{typeof(Logger).FullName}, {typeof(Logger).Assembly.GetName().Name}"]
            firecloud-tests.log = "{_name}"

            """;

    internal sealed class Logger : ReceiveActor
    {
        public Logger()
        {
            Receive<InitializeLogger>(_ => Sender.Tell(new LoggerInitialized()));
            var lines = Instances[Context.System.Settings.Config.GetString("firecloud-tests.log")];
            Receive<Warning>(w => lines.Enqueue(w.ToString()));
            Receive<Error>(e => lines.Enqueue(e.ToString()));
        }
    }
}
