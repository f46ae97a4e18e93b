using System.Globalization;
using System.Net;
using Firecloud.Actors.Settings;
using Firecloud.Transport.Timing;

namespace Firecloud.Host.Resp;

/// <summary>
/// The state of one client connection. Only that client's commands change it, so CLIENT LIST may read stale values.
/// </summary>
/// <param name="time">The clock of the server.</param>
internal sealed class RespSession(TimeProvider time)
{
    /// <summary>Counts the server's clients, from 1.</summary>
    public required long Id { get; init; }

    /// <summary>Where it comes from.</summary>
    public required EndPoint? From { get; init; }

    /// <summary>Where it came to.</summary>
    public required EndPoint? At { get; init; }

    /// <summary>When it came, milliseconds of the system's clock.</summary>
    public long SinceMs { get; } = time.MonotonicMs();

    /// <summary>When its last bytes came.</summary>
    public long LastMs { get; set; } = time.MonotonicMs();

    /// <summary>2 or 3.</summary>
    public int Protocol { get; set; } = 2;

    /// <summary>What it called itself (CLIENT SETNAME).</summary>
    public string Name { get; set; } = "";

    /// <summary>Its library (CLIENT SETINFO).</summary>
    public string Library { get; set; } = "";

    /// <summary>Its library's version.</summary>
    public string LibraryVersion { get; set; } = "";

    /// <summary>Who it is; null until it has said its password.</summary>
    public Principal? User { get; set; }

    /// <summary>The principal of this client when it is not logged in, or null if it must log in.</summary>
    public Principal? Anonymous { get; init; }

    /// <summary>The commands of the running EXEC that have not yet been written to the audit log.</summary>
    public IReadOnlyList<CommandCall>? Executing { get; set; }

    /// <summary>The last command, in small letters.</summary>
    public string LastCommand { get; set; } = "NULL";

    /// <summary>CLIENT REPLY: whether answers are wanted.</summary>
    public bool WantsReplies { get; set; } = true;

    /// <summary>CLIENT REPLY SKIP: commands whose answer is left out, this one included.</summary>
    public int Skip { get; set; }

    /// <summary>What came since MULTI; null where there was none.</summary>
    public QueuedCommands? Transaction { get; set; }

    /// <summary>What the client watches; null for nothing.</summary>
    public WatchedKey? Watched { get; set; }

    /// <summary>One line, as CLIENT LIST has it. What Firecloud does not have is left out.</summary>
    public string Line(int database = 0) =>
        string.Create(
            CultureInfo.InvariantCulture,
            $"id={Id} addr={From} laddr={At} fd=-1 name={Name} age={Age(SinceMs)} idle={Age(LastMs)} flags=N db={database} sub=0 psub=0 ssub=0 "
                + $"multi={Transaction?.Count ?? -1} events=r cmd={LastCommand} user={User?.Name ?? "(none)"} redir=-1 resp={Protocol} lib-name={Library} lib-ver={LibraryVersion}"
        );

    private long Age(long sinceMs) => (time.MonotonicMs() - sinceMs) / 1000;
}
