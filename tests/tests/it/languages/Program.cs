// Runs the driver that the first argument names, so that one dotnet build serves both.
public static class Program
{
    public static int Main(string[] arguments)
    {
        return arguments[0] == nameof(Driver) ? Driver.Main(arguments[1..]) : EventsDriver.Main(arguments[1..]);
    }
}
