using Firecloud.TestSupport.Checker;

namespace Firecloud.Lab.Clients;

/// <summary>The result of one client operation in a fault-injection test.</summary>
/// <param name="Response">The result to record in the operation history.</param>
/// <param name="Error">A short error category, or null if the operation succeeded.</param>
/// <param name="Text">The complete error message.</param>
internal sealed record LabResult(Response Response, string? Error, string Text = "")
{
    public static LabResult Done(Response response) => new(response, null);

    public static LabResult Refused(string error, string text = "") => new(Response.Refused, error, text);

    public static LabResult Unknown(string error, string text = "") => new(Response.Unknown, error, text);
}

/// <summary>A client for fault-injection tests that runs one operation at a time.</summary>
internal interface ILabClient : IAsyncDisposable
{
    /// <summary>Runs a get, a put, a compare-and-set by version or, if the store supports it, an increment.</summary>
    /// <param name="operation">The operation to run. Its timestamps and result are ignored.</param>
    /// <param name="timeout">The time after which the client abandons the operation.</param>
    Task<LabResult> RunAsync(Operation operation, TimeSpan timeout);
}
