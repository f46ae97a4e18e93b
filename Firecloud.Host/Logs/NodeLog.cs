using System.Globalization;
using Akka.Configuration;
using Akka.Event;
using Firecloud.Common.Logs;
using Microsoft.Extensions.Logging;
using LogLevel = Microsoft.Extensions.Logging.LogLevel;

namespace Firecloud.Host.Logs;

/// <summary>
/// Forwards Akka log events to the node's <see cref="ILoggerFactory"/>. This class is registered as akka.stdout-logger-class.
/// </summary>
internal sealed class NodeLog : AkkaLog
{
    private const int IdLength = 4; // The length of an event ID prefix such as "F204".

    /// <summary>
    /// Gets or sets the logger factory that receives the log events. The property is static because Akka instantiates the logger
    /// itself and a process has only one log.
    /// </summary>
    public static ILoggerFactory Factory { get; set; } = LoggerFactory.Create(_ => { });

    /// <summary>
    /// Returns the configuration of a node with this logger registered. The registration takes precedence over the transport's
    /// defaults, but not over user settings.
    /// </summary>
    /// <remarks>
    /// Naming this class in akka.loggers makes Akka call it on the thread that logs, at akka.stdout-loglevel. A logger actor
    /// would put an unbounded mailbox in front of the bounded <see cref="LogWriter"/>.
    /// </remarks>
    public static Config AddTo(Config settings)
    {
        var name = $"{typeof(NodeLog).FullName}, {typeof(NodeLog).Assembly.GetName().Name}";
        var level = settings.GetString("akka.loglevel", "INFO");
        return settings.WithFallback(
            ConfigurationFactory.ParseString(
                $$"""akka { stdout-logger-class = "{{name}}", loggers = ["{{name}}"], stdout-loglevel = "{{level}}" }"""
            )
        );
    }

    /// <inheritdoc/>
    protected override void Write(LogEvent logEvent, string suffix)
    {
        var (id, text) = SplitEventId($"{logEvent.Message}{suffix}");
        try
        {
            var logger = Factory.CreateLogger(GetCategory(logEvent.LogSource));
            logger.Log(GetLogLevel(logEvent), id, text, logEvent.Cause, (state, _) => state);
        }
        catch (ObjectDisposedException)
        {
            // An actor system that has failed to start still logs after the host has stopped and has reported the cause.
        }
    }

    /// <summary>
    /// Splits a log message into its event ID and its text. Firecloud messages start with an ID such as F204, which stays the
    /// same when the wording changes. Other messages get the ID 0.
    /// </summary>
    public static (EventId Id, string Text) SplitEventId(string line) =>
        line.Length > IdLength
        && line[0] == 'F'
        && line[IdLength] == ' '
        && int.TryParse(line.AsSpan(1, IdLength - 1), NumberStyles.None, CultureInfo.InvariantCulture, out var id)
            ? (id, line[(IdLength + 1)..])
            : (0, line);

    /// <summary>
    /// Derives a logger category from an Akka log source. For example, "akka.udp://firecloud@a:1/user/firecloud/links" becomes
    /// "links". Suffixes that identify an individual client are removed, because the logger factory caches every category
    /// forever.
    /// </summary>
    public static string GetCategory(string source)
    {
        var bracket = source.IndexOf(" (", StringComparison.Ordinal);
        var name = bracket < 0 ? source : source[..bracket];
        name = name[(name.LastIndexOf('/') + 1)..];
        var end = name.AsSpan().IndexOfAny("-%$+");
        return end < 0 ? name
            : end == 0 ? "akka"
            : name[..end];
    }

    private static LogLevel GetLogLevel(LogEvent line) =>
        line.LogLevel() switch
        {
            Akka.Event.LogLevel.DebugLevel => LogLevel.Debug,
            Akka.Event.LogLevel.InfoLevel => LogLevel.Information,
            Akka.Event.LogLevel.WarningLevel => LogLevel.Warning,
            _ => LogLevel.Error,
        };
}
