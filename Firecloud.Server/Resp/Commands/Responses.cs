namespace Firecloud.Server.Resp.Commands;

/// <summary>Creates the responses that many commands share.</summary>
internal static class Responses
{
    /// <summary>Returns a response that consists of an error.</summary>
    public static ResponseWriter Fail(string error) => writer => writer.Error(error);
}
