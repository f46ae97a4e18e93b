using Firecloud.Client;
using Firecloud.TestSupport.Checker;

namespace Firecloud.Lab.Clients;

/// <summary>The result of one client operation in a fault-injection test.</summary>
/// <param name="Response">The result to record in the operation history.</param>
/// <param name="Error">A short error category, or null if the operation succeeded.</param>
/// <param name="Text">The complete error message.</param>
internal sealed record LabResult(Response Response, string? Error, string Text = "")
{
    /// <summary>The error category of a transaction that was aborted because a watched key had changed.</summary>
    public const string Conflict = "conflict";

    /// <summary>Gets the time at which a lost connection was last known to work, or null for other results.</summary>
    public DateTime? LastConnectedAt { get; init; }

    public static LabResult Done(Response response) => new(response, null);

    public static LabResult Refused(string error, string text = "") => new(Response.Refused, error, text);

    public static LabResult Unknown(string error, string text = "") => new(Response.Unknown, error, text);

    /// <summary>Runs calls of the .NET client and returns their outcome.</summary>
    public static async Task<LabResult> OfAsync(Func<Task> calls)
    {
        try
        {
            await calls();
            return Done(Response.Written());
        }
        catch (FirecloudException e)
        {
            return e is FirecloudRefusedException refused
                ? Refused($"{refused.Reason}", e.Message)
                : Unknown("Unknown", e.Message);
        }
    }
}

/// <summary>A client for fault-injection tests that runs one operation at a time.</summary>
internal interface ILabClient : IAsyncDisposable
{
    /// <summary>Runs a get, a put, a compare-and-set by version or, if the store supports it, an increment.</summary>
    /// <param name="operation">The operation to run. Its timestamps and result are ignored.</param>
    /// <param name="timeout">The time after which the client abandons the operation.</param>
    Task<LabResult> RunAsync(Operation operation, TimeSpan timeout);
}
