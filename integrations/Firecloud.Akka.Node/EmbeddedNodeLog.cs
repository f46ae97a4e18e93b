using Akka.Actor;
using Akka.Configuration;
using Akka.Event;
using Firecloud.Common.Logs;
using Firecloud.Transport;
using Microsoft.Extensions.Logging;
using LogLevel = Microsoft.Extensions.Logging.LogLevel;

namespace Firecloud.Hosting;

/// <summary>Writes the log of an embedded node to the application's logger.</summary>
/// <remarks>Akka calls this class on the thread that logs, so the last messages of a failing node are not lost.</remarks>
internal sealed class EmbeddedNodeLog : AkkaLog
{
    // Passes the logger to the new instance, because Akka constructs this class without arguments.
    private static readonly AsyncLocal<ILogger?> LoggerOfNewSystem = new();

    private readonly ILogger? _logger = LoggerOfNewSystem.Value;

    /// <summary>Returns the given settings, extended to select this class as the default logger.</summary>
    public static Config AddTo(Config settings)
    {
        var name = $"{typeof(EmbeddedNodeLog).FullName}, {typeof(EmbeddedNodeLog).Assembly.GetName().Name}";
        var level = settings.GetString("akka.loglevel", "INFO");
        return settings.WithFallback(
            $$"""akka { stdout-logger-class = "{{name}}", loggers = ["{{name}}"], stdout-loglevel = "{{level}}" }"""
        );
    }

    /// <summary>Creates a node's actor system that logs to the given logger, or to standard output if it is null.</summary>
    public static ActorSystem CreateSystem(Config config, ILogger? logger)
    {
        LoggerOfNewSystem.Value = logger;
        return AkkaOverUdp.CreateSystem("firecloud", config);
    }

    protected override void Write(LogEvent logEvent, string suffix)
    {
        var level = logEvent switch
        {
            Error => LogLevel.Error,
            Warning => LogLevel.Warning,
            Info => LogLevel.Information,
            _ => LogLevel.Debug,
        };
        if (_logger is null)
            base.Write(logEvent, suffix);
        else if (_logger.IsEnabled(level))
            _logger.Log(level, default, $"{logEvent.Message}{suffix}", logEvent.Cause, (text, _) => text);
    }
}
