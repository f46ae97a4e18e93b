using Firecloud.Server.Resp.Execution;
using Firecloud.Server.Resp.Wire;

namespace Firecloud.Server.Resp.Commands.Collections;

/// <summary>The arguments of HGETEX or HSETEX, whose options may precede or follow the fields.</summary>
internal sealed class HashFieldOptions
{
    public const string NoExpiry =
        "Individual fields cannot expire. Set an expiration on the entire key with EXPIRE, or store the field as a separate key.";

    private static readonly string[] RefusedOptions = ["EX", "PX", "EXAT", "PXAT"];

    private readonly CommandCall _call;
    private readonly bool _hasValues;
    private int _position = 2;
    private bool _hasExpiryOption;

    /// <param name="call">The command.</param>
    /// <param name="hasValues">True for HSETEX, in which a value follows each field.</param>
    public HashFieldOptions(CommandCall call, bool hasValues)
    {
        _call = call;
        _hasValues = hasValues;
        while (Error is null && _position < call.Count)
            Error = ReadOption();
        if (Items.Length == 0)
            Error ??= "ERR missing FIELDS argument";
    }

    public string? Error { get; }

    /// <summary>Gets the fields, alternating with their values if they have any.</summary>
    public byte[][] Items { get; private set; } = [];

    /// <summary>Gets true for FXX, false for FNX, or null if the command has no condition.</summary>
    public bool? MustExist { get; private set; }

    // Returns the error, or null if the option is valid.
    private string? ReadOption()
    {
        var index = _position++;
        var expiryOption = _hasValues ? "KEEPTTL" : "PERSIST";
        if (_call.Is(index, "FIELDS"))
            return ReadFields();
        if (Array.Find(RefusedOptions, option => _call.Is(index, option)) is { } refused)
            return Refuse(refused);
        if (_call.Is(index, expiryOption))
        {
            if (_hasExpiryOption)
                return $"ERR Only one of EX, PX, EXAT, PXAT or {expiryOption} arguments can be specified";
            _hasExpiryOption = true;
            return null;
        }
        if (!_hasValues || CollectionCommands.ParseChoice(_call, index, "FNX", "FXX") is not { } mustExist)
            return $"ERR unknown argument: {RespErrors.Excerpt(_call[index])}";
        if (MustExist is not null)
            return "ERR Only one of FXX or FNX arguments can be specified";
        MustExist = mustExist;
        return null;
    }

    private string Refuse(string option)
    {
        var name = _call.Spec.Name;
        var prefix = $"ERR unknown command '{name}' with the option {option}.";
        return new CommandRefusal($"{name} {option}", prefix, NoExpiry).Report(_call);
    }

    private string? ReadFields()
    {
        const string TooFewArguments = "ERR wrong number of arguments";
        if (Items.Length > 0)
            return "ERR FIELDS keyword specified multiple times";
        if (_position + 1 >= _call.Count)
            return TooFewArguments;
        if (!_call.TryGetInteger(_position++, out var count) || count is < 1 or > int.MaxValue)
            return "ERR invalid number of fields";
        var end = _position + (_hasValues ? 2 * count : count);
        if (end > _call.Count)
            return TooFewArguments;
        Items = _call.Arguments[_position..(int)end];
        _position = (int)end;
        return null;
    }
}
